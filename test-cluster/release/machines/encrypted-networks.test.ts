// An encrypted network between two machines. Everything that one of them receives is captured.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { capturedFrames, sendFrame } from "#net/exec/testing/raw-frames.ts";
import { eventually, exec, ROOT, startCluster } from "#test-cluster/e2e/fixture.ts";
import { scaleTimeout, type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";

const MARKER = "readable";
const ETHERNET_HEADER_BYTES = 14;
const IPPROTO_ESP = 50;

describe("an encrypted network", function () {
  this.timeout(scaleTimeout(120_000));
  let cluster: TestCluster;
  let tcpdump: ChildProcess | undefined;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const captured = (): Buffer => readFileSync(join(cluster.layout.dir, "capture"));
  const ping = (count: number): string => {
    const pattern = Buffer.from(MARKER).toString("hex");
    return exec(cluster, "near.1", "ping", "-n", "-i0.2", `-c${count}`, "-p", pattern, "tasks.far");
  };
  const send = (text: string): string =>
    exec(cluster, "near.1", "sh", "-c", `echo ${text} | socat - udp:tasks.far:9999`);
  const received = (): string => at("service", "logs", "far");

  before(async () => {
    cluster = await startCluster("tswesp", 82, 2, 1);
    const { switchNetns, dir, nodes } = cluster.layout;
    const capture = ["-i", nodes[1]!.port, "--immediate-mode", "-U", "-Z", "root", "-w", join(dir, "capture")];
    tcpdump = spawn("ip", ["netns", "exec", switchNetns, "tcpdump", ...capture]);
    await once(tcpdump.stderr!, "data");
    at("network", "create", "--opt", "encrypted", "secure");
    const create = (name: string, node: string, ...command: string[]): string =>
      at(
        ...["service", "create", "--name", name, "--network", "secure"],
        ...["--constraint", `node.hostname==${node}`, "localhost/tools:1", ...command],
      );
    create("near", "node1");
    create("far", "node2", "sh", "-c", "while :; do socat -u udp-recv:9999 -; done");
  });
  after(async () => {
    tcpdump?.kill();
    await cluster?.down();
  });
  afterEach(() => expect(captured().includes(MARKER), "a packet was readable").to.equal(false));

  it("loses no packet while its keys change", async () => {
    const { socket } = cluster.node("node1");
    const rekey = spawn(join(ROOT, "bin/tsctl"), ["--host", `unix:${socket}`, "network", "rekey"]);
    const ended = once(rekey, "exit");
    expect(ping(100)).to.contain(" 0% packet loss");
    expect(await ended).to.deep.equal([0, null]);
  });

  it("accepts no packet twice, also after the machine has lost power during a change of keys", async () => {
    send("once");
    await eventually("the datagram", 10_000, () => received().includes("once"));
    // The log would be lost with the power.
    cluster.onHost("node2", "sync");
    const esp = capturedFrames(captured()).filter((frame) => frame[ETHERNET_HEADER_BYTES + 9] === IPPROTO_ESP);
    const repeat = (): void => {
      const { switchNetns, nodes } = cluster.layout;
      for (const frame of esp.slice(-100)) sendFrame(`/run/netns/${switchNetns}`, nodes[1]!.port, frame);
    };
    expect(esp.length).to.be.greaterThan(50);
    repeat();
    const rekey = spawn(join(ROOT, "bin/tsctl"), [
      "--host",
      `unix:${cluster.node("node1").socket}`,
      "network",
      "rekey",
    ]);
    const ended = once(rekey, "exit");
    await cluster.kill("node2");
    expect(await ended).to.deep.equal([0, null]);
    await cluster.startAgent("node2");
    await eventually("an answer", 60_000, () => ping(2).includes(" 0% packet loss"));
    repeat();
    await eventually("another datagram", 10_000, () => {
      send("again");
      return received().includes("again");
    });
    expect(received().match(/once/g)).to.have.length(1);
  });
});
