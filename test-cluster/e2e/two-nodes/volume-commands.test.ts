// Commands that name a volume of another node, or one that does not exist.
import { spawnSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { debianDocker } from "#base/testing/debian-package.ts";
import { eventually, list, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const IMAGE = "localhost/busybox:1";

describe("commands that name a volume", () => {
  let cluster: TestCluster;
  let dir: string;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const nodesOf = (name: string): string[] =>
    list(cluster, "node1", "volume", "ls").flatMap(({ Name, Node }) => (Name === name ? Node! : []));
  const docker = (node: string, ...args: string[]): string => {
    const env = { HOME: dir, DOCKER_HOST: `unix://${join(cluster.node(node).dir, "run/docker.sock")}` };
    const { stdout, stderr } = spawnSync(debianDocker(), args, { env, encoding: "utf8" });
    return stdout + stderr;
  };
  const stackFile = (data: object): string => {
    const db = { image: IMAGE, command: "sleep 999", volumes: ["data:/d"], secrets: ["key"], stop_grace_period: "1ms" };
    const deploy = { update_config: { monitor: "10ms" } };
    const secrets = { key: { file: join(dir, "key") } };
    const stack = { version: "3.8", services: { db: { ...db, deploy } }, volumes: { data }, secrets };
    writeFileSync(join(dir, "stack.yaml"), JSON.stringify(stack));
    return join(dir, "stack.yaml");
  };

  before(async () => {
    cluster = await sharedCluster(2);
    dir = join(cluster.layout.dir, "volume-commands");
    mkdirSync(dir, { recursive: true });
    writeFileSync(join(dir, "key"), "leaked");
    at("run", "--rm", "--node", "node2", "-v", "far:/d", IMAGE, "sh", "-c", "echo kept > /d/file");
  });

  it("go to its node", () => {
    expect(at("run", "--rm", "-v", "far:/d", IMAGE, "cat", "/d/file")).to.match(/^kept$/m);
    at("volume", "create", "far");
    at("volume", "backup", "-o", join(dir, "far.tar"), "far");
    expect(refused(cluster, "node1", "volume", "restore", "-i", join(dir, "far.tar"), "far")).to.contain("not empty");
    at("volume", "restore", "--force", "-i", join(dir, "far.tar"), "far");
    at("volume", "create", "--node", "node2", "copy");
    at("volume", "clone", "far", "copy");
    expect([nodesOf("far"), nodesOf("copy")]).to.eql([["node2"], ["node2"]]);
  });

  it("are refused if they can't leave their node", () => {
    expect(docker("node1", "run", "--rm", "-v", "far:/d", IMAGE, "true")).to.contain("far is on node2");
    expect(docker("node1", "volume", "create", "far")).to.contain("far is on node2");
    expect(docker("node2", "run", "--rm", "-v", "far:/d", IMAGE, "cat", "/d/file")).to.equal("kept\n");
    expect(docker("node2", "volume", "create", "new")).to.equal("new\n");
    at("run", "--rm", "-v", "near:/d", IMAGE, "true");
    expect(docker("node2", "volume", "create", "near")).to.contain("near is on another node");
    expect(refused(cluster, "node2", "run", "--rm", "-v", "near:/d", IMAGE, "true")).to.contain("on another node");
    expect(["far", "new", "near"].map(nodesOf)).to.eql([["node2"], ["node2"], ["node1"]]);
  });

  it("are refused if several nodes have one", () => {
    at("run", "--rm", "--node", "node1", "-v", "far:/d", IMAGE, "true");
    for (const args of [
      ["run", "--rm", "-v", "far:/d", IMAGE, "true"],
      ["volume", "restore", "-i", join(dir, "far.tar"), "far"],
    ])
      expect(refused(cluster, "node1", ...args)).to.contain("Choose one with --node");
  });

  it("are refused if it is external, and does not exist", () => {
    const file = stackFile({ external: true, name: "mistyped" });
    const remedy = "tsctl volume create mistyped";
    expect(refused(cluster, "node1", "stack", "deploy", "-c", file, "vault")).to.contain(remedy);
    expect(docker("node1", "stack", "deploy", "-c", file, "vault")).to.contain(remedy);
    expect([list(cluster, "node1", "service", "ls"), nodesOf("mistyped")]).to.eql([[], []]);
  });

  it("keep the anonymous volumes of a container and of its image, unless it is removed with -v", async () => {
    mkdirSync(join(dir, "keeper"));
    writeFileSync(join(dir, "keeper/Dockerfile"), `FROM ${IMAGE}\nVOLUME /image\n`);
    at("build", "--quiet", "--tag", "localhost/keeper:1", join(dir, "keeper"));
    const volumesOf = (id) =>
      list(cluster, "node1", "volume", "ls").flatMap(({ Name }) => (Name.startsWith(id) ? Name : []));
    const [kept, removed] = ["kept", "removed"].map((name) => {
      const script = "echo run | tee -a /given/file >>/image/file";
      const id = at(
        "create",
        "--node",
        "node2",
        "--name",
        name,
        "-v",
        "/given",
        "localhost/keeper:1",
        "sh",
        "-c",
        script,
      );
      for (const _ of [1, 2]) at("start", "--attach", name);
      return id.trim();
    });
    expect(at("volume", "prune", "--force")).not.to.contain(kept);
    expect(refused(cluster, "node2", "cluster", "leave")).to.match(/standalone containers.*kept.*--remove-containers/);
    at("rm", "kept");
    at("rm", "-v", "removed");
    expect([volumesOf(kept), volumesOf(removed)]).to.eql([[`${kept}.given`, `${kept}.image`], []]);
    for (const name of volumesOf(kept))
      expect(at("run", "--rm", "-v", `${name}:/d`, IMAGE, "cat", "/d/file")).to.match(/^run\nrun$/m);
    await eventually(
      "prune removes them",
      10_000,
      () => at("volume", "prune", "--force") && volumesOf(kept).length === 0,
    );
  });

  it("leave a rotated secret to the volumes of a removed stack", async () => {
    const deploy = (): string => at("stack", "deploy", "-c", stackFile({}), "vault");
    deploy();
    writeFileSync(join(dir, "new-key"), "rotated");
    at("secret", "rotate", "vault_key", join(dir, "new-key"));
    expect(at("stack", "rm", "vault")).to.contain("Keeping rotated secret vault_key");
    deploy();
    expect(at("exec", "vault_db.1", "cat", "/run/secrets/key")).to.equal("rotated");
    expect(docker("node1", "stack", "rm", "vault")).to.contain("vault_key was rotated");
    await eventually("the service is gone", 20_000, () => list(cluster, "node1", "service", "ls").length === 0);
    expect(at("stack", "rm", "--volumes", "vault")).to.contain("Removing secret vault_key");
    expect(at("secret", "ls")).not.to.contain("vault_key");
    expect(nodesOf("vault_data")).to.eql([]);
  });
});
