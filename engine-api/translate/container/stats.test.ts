import { expect } from "chai";
import { containerStats } from "#engine-api/translate/container/stats.ts";
import { Usage } from "#proto/gen/control.ts";
import { Task } from "#proto/gen/types.ts";

describe("the resource usage of a container", () => {
  const task = Task.fromPartial({ id: "t1", name: "web" });
  const memoryDetails = { totalBytes: 30, peakBytes: 40, limitHits: 2, counters: { anon: 20, inactive_file: 10 } };
  const interfaces = [
    { name: "eth0", received: { bytes: 7, packets: 2, errors: 3, dropped: 4 }, sent: { bytes: 8, packets: 5 } },
    { name: "eth1" },
    { name: "sit0" },
    { name: "backend", sent: { packets: 1 } },
  ];
  const cpuDetails = { userUs: 3, systemUs: 2, periods: 9, throttledPeriods: 4, throttledUs: 6 };
  const details = { memoryDetails, cpuDetails, interfaces };
  const usage = Usage.fromPartial({ memoryBytes: 20, memoryLimitBytes: 64, cpuUs: 5, ...details });

  it("says how the CPU time was spent, and how often the limit was reached", () => {
    const earlier = Usage.fromPartial({ cpuDetails: { periods: 8 } });
    const { cpu_stats, precpu_stats } = containerStats(task, "bridge", usage, 0, 0, earlier);
    expect(cpu_stats).to.deep.include({
      cpu_usage: { total_usage: 5_000, usage_in_kernelmode: 2_000, usage_in_usermode: 3_000 },
      throttling_data: { periods: 9, throttled_periods: 4, throttled_time: 6_000 },
    });
    expect(precpu_stats.throttling_data).to.include({ periods: 8 });
  });

  it("has the packets of each interface, without unused tunnels", () => {
    const { networks } = containerStats(task, "bridge", usage, 0, 0) as { networks: Record<string, object> };
    expect(networks).to.have.keys("eth0", "eth1", "backend");
    expect(networks.eth0).to.include({ rx_packets: 2, rx_errors: 3, rx_dropped: 4, tx_bytes: 8, tx_packets: 5 });
  });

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

describe("statistics of a node with cgroup v1", () => {
  it("have the time of each CPU", () => {
    const usage = Usage.fromPartial({ cpuDetails: { perCpuUs: [7, 0] } });
    const { cpu_stats } = containerStats(Task.fromPartial({}), "bridge", usage, 0, 0);
    expect(cpu_stats.cpu_usage).to.deep.include({ percpu_usage: [7_000, 0] });
  });
});
