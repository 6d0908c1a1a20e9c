// Damages the files that an agent keeps about a container, all at once.
import { globSync, statSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { DAMAGES } from "#node-agent/containers/runtime/testing/damages.ts";
import { eventually, exec, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const RECORDS = [
  "tasks/*/*",
  "containers/*/*",
  "containers/.crun/*/*",
  "volumes/*/volume.json",
  "images/index.json",
  "view.bin",
  "data-path-port",
  "resolv.conf",
];

describe("a container with --restart always", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let starts = 1;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const untilRunning = (): Promise<boolean> =>
    eventually(`start ${starts}`, 5_000, () => exec(cluster, "box", "cat", "/f", "/v/f") === "x\n".repeat(2 * starts));
  const files = (patterns: readonly string[]): string[] =>
    globSync(patterns.map((pattern) => join(cluster.node("node1").dir, "data", pattern))).filter((path) =>
      statSync(path).isFile(),
    );

  before(async () => {
    cluster = await startCluster("tswdamage", 221, 1, 1);
    const command = ["sh", "-c", "echo x >>/f; echo x >>/v/f; echo started; exec sleep 10000"];
    at("run", "-d", "--name", "box", "--restart", "always", "-v", "v:/v", "localhost/tools:1", ...command);
    await untilRunning();
  });
  after(() => cluster?.down());

  for (const lost of [["tasks/*/task.bin"], ["tasks/*/task.bin", "view.bin"]])
    it(`keeps its process and its interface when the agent is killed and loses ${lost.join(" and ")}`, async () => {
      const link = (): string => exec(cluster, "box", "cat", "/sys/class/net/eth0/iflink");
      const before = link();
      process.kill(cluster.agentPid("node1"), "SIGKILL");
      await eventually(
        "the end of the node's processes",
        5_000,
        () => cluster.agentPid("node1") + cluster.managerPid("node1") === 0,
      );
      for (const path of files(lost)) DAMAGES.empty!(path);
      await cluster.startAgent("node1");
      await untilRunning();
      expect(link()).to.equal(before);
    });

  for (const [name, damage] of Object.entries(DAMAGES))
    it(`runs again with its files after the node has failed and the records are ${name}`, async () => {
      await cluster.kill("node1");
      expect(files(RECORDS)).to.have.length.above(10);
      for (const path of files(RECORDS)) damage(path);
      await cluster.startAgent("node1");
      starts++;
      await untilRunning();
    });
});
