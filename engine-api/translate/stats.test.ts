import { expect } from "chai";
import { containerStats } from "#engine-api/translate/stats.ts";
import { Usage } from "#proto/gen/control.ts";
import { Task } from "#proto/gen/types.ts";

describe("the resource usage of a container", () => {
  const task = Task.fromPartial({ id: "t1", name: "web" });
  const memoryDetails = { totalBytes: 30, peakBytes: 40, limitHits: 2, counters: { anon: 20, inactive_file: 10 } };
  const usage = Usage.fromPartial({ memoryBytes: 20, memoryLimitBytes: 64, receivedBytes: 7, memoryDetails });

  it("includes cached files, which clients subtract", () => {
    expect(containerStats(task, "bridge", usage, 0, 0).memory_stats).to.deep.equal({
      usage: 30,
      max_usage: 40,
      failcnt: 2,
      limit: 64,
      stats: { anon: 20, inactive_file: 10 },
    });
  });

  it("has traffic only if the container has interfaces", () => {
    expect(containerStats(task, "bridge", usage, 0, 0)).to.have.nested.property("networks.eth0.rx_bytes", 7);
    for (const mode of ["none", "host"])
      expect(containerStats(task, mode, usage, 0, 0)).not.to.have.property("networks");
  });
});
