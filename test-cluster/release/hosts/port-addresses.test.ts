// Published ports on hosts with floating addresses and with programs of their own.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, list, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

describe("published ports on single addresses", () => {
  let cluster: TestCluster;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const floating = (n: number): string => cluster.node("node1").ipv4.replace(/\d+$/, String(200 + n));
  const setAddress = (verb: "add" | "del", node: string, address: string): void => {
    cluster.onHost(node, "ip", "addr", verb, `${address}/32`, "dev", "eth0");
    cluster.onHost("node1", "ip", "neigh", "flush", "to", address);
  };
  /** The version of the image that answers. */
  const versionAt = (address: string, port = 80): string | undefined =>
    cluster.onHost("node1", "curl", "-sSm", "3", `http://${address}:${port}/`).split(" ")[1];
  const portErrors = (): string[] =>
    JSON.parse(at("node", "inspect", "node1", "node2", "node3")).flatMap((node) => node.description.portErrors ?? []);

  before(async () => {
    cluster = await startCluster("tswportaddr", 191, 3, 1);
  });
  after(() => cluster?.down());

  it("lead to different services, and follow a floating address without errors", async () => {
    setAddress("add", "node2", floating(1));
    at("service", "create", "--name", "one", "-p", `${floating(1)}:80:80`, "localhost/web:1");
    const file = join(cluster.layout.dir, "two.yaml");
    writeFileSync(file, `services: {two: {image: "localhost/web:2", ports: ["${floating(2)}:80:80"]}}`);
    at("stack", "deploy", "-c", file, "s");
    await eventually("one answers", 5_000, () => versionAt(floating(1)) === "1");
    setAddress("add", "node2", floating(2));
    await eventually("two answers on the same node", 10_000, () => versionAt(floating(2)) === "2");
    setAddress("del", "node2", floating(2));
    setAddress("add", "node3", floating(2));
    expect([versionAt(floating(1)), versionAt(floating(2))]).to.deep.equal(["1", "2"]);
    expect(() => versionAt(cluster.node("node2").ipv4)).to.throw();
    expect(portErrors()).to.deep.equal([]);
    expect(at("net", "doctor")).not.to.include("port 80");
    const all = ["service", "create", "--name", "all", "-p", "80:80", "localhost/web:1"];
    expect(refused(cluster, "node1", ...all)).to.include("publishes tcp port 80 on");
  });

  it("in mode host wait for a node with the address", async () => {
    const port = `published=81,target=80,mode=host,host_ip=${floating(3)}`;
    at("service", "create", "--detach", "--name", "bound", "-p", port, "localhost/web:1");
    const tasks = () => list(cluster, "node1", "service", "ps", "--no-trunc", "bound");
    await eventually("the task waits", 5_000, () => tasks()[0]!.Error!.includes(`address ${floating(3)}`));
    setAddress("add", "node3", floating(3));
    await eventually("the task answers", 10_000, () => versionAt(floating(3), 81) === "1");
    expect(tasks().map(({ Node }) => Node)).to.deep.equal(["node3"]);
  });

  it("are checked against programs that have just opened them", async () => {
    const listen = async (node: string, port: number) => {
      const script = `require("node:net").createServer((s) => s.on("error", () => {}).end()).listen(${port}, () => console.log("ready"))`;
      const [command, ...args] = cluster.command(node, process.execPath, "-e", script);
      const child = spawn(command!, args, { stdio: ["ignore", "pipe", "inherit"], timeout: 120_000 });
      await once(child.stdout, "data");
      return child;
    };
    const programs = [await listen("node1", 82), await listen("node3", 83)];
    try {
      const file = join(cluster.layout.dir, "taken.yaml");
      writeFileSync(file, `services: {web: {image: "localhost/web:1", ports: ["82:80"]}}`);
      expect(refused(cluster, "node1", "stack", "deploy", "-c", file, "taken")).to.include("node1 listens on 82/tcp");
      at("service", "create", "--name", "partly", "-p", "83:80", "localhost/web:1");
      await eventually("node3 reports the port", 5_000, () => portErrors().length === 1);
      expect(() => at("net", "why", "node1", "node3:83"))
        .to.throw()
        .with.property("stdout")
        .that.includes("uses port 83/tcp on node3");
      at("net", "why", "node1", "node2:83");
    } finally {
      for (const program of programs) program.kill();
    }
  });
});
