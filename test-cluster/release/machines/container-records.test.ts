// A power failure shortly after containers were started. The agent does not flush their records.
import { expect } from "chai";
import { eventually, exec, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { scaleTimeout, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

/** Adds a line for each start, and flushes only that file. */
const COUNT_STARTS = "echo start | dd of=/starts oflag=append conv=notrunc,fsync; echo flushed; exec sleep 10000";

describe("containers after a power failure", function () {
  this.timeout(scaleTimeout(120_000));
  let cluster: TestCluster;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const untilStarts = (name: string, count: number): Promise<boolean> =>
    eventually(
      `start ${count} of ${name}`,
      5_000,
      () => exec(cluster, name, "cat", "/starts") === "start\n".repeat(count),
    );

  before(async () => {
    cluster = await startCluster("tswvmrecords", 220, 1, 1);
  });
  after(() => cluster?.down());

  it("keep their files and follow their restart policies, although their records are lost", async () => {
    // Otherwise the kernel writes the records after half a minute, which a slow machine may need for the starts.
    cluster.onHost("node1", "sh", "-c", "sync; echo 0 >/proc/sys/vm/dirty_writeback_centisecs");
    for (const policy of ["no", "always"]) {
      at("run", "-d", "--name", policy, "--restart", policy, "localhost/tools:1", "sh", "-c", COUNT_STARTS);
      await eventually("the flush", 5_000, () => at("logs", policy).includes("flushed"));
    }
    await cluster.kill("node1");
    await cluster.boot("node1");
    const tasksDir = `${cluster.node("node1").dir}/data/tasks`;
    expect(cluster.onHost("node1", "find", tasksDir, "-name", "task.bin", "-empty")).to.include("task.bin");

    await cluster.startAgent("node1");
    await untilStarts("always", 2);
    await eventually("the end of the other container", 5_000, () => list(cluster, "node1", "ps").length === 1);
    at("start", "no");
    await untilStarts("no", 2);
  });
});
