import { expect } from "chai";
import { busyUs, diskBytes, readHost, threadCount } from "./host.ts";

describe("the resource usage of the host", () => {
  it("counts the time in which CPUs work, but not idle time, waiting for disks, or time that guests use twice", () => {
    const stat = "cpu  100 20 30 9999 888 4 5 777 60 0\ncpu0 1 1 1 1 1 1 1 1 1 1\nintr 5\n";
    expect(busyUs(stat)).to.equal(159 * 10_000);
  });

  it("counts each transferred byte once, although partitions and stacked devices are listed too", () => {
    const diskstats = [
      " 254       0 vda 10 0 200 5 20 0 400 9 0 7 14 0 0 0 0 0 0",
      " 254       1 vda1 10 0 200 5 20 0 400 9 0 7 14 0 0 0 0 0 0",
      " 253       0 dm-0 10 0 200 5 20 0 400 9 0 7 14 0 0 0 0 0 0",
      " 259       0 nvme0n1 1 0 2 5 2 0 4 9 0 7 14 0 0 0 0 0 0",
      "",
    ].join("\n");
    const isDisk = (name: string) => ["vda", "nvme0n1"].includes(name);
    expect(diskBytes(diskstats, isDisk)).to.deep.equal({ readBytes: 202 * 512, writtenBytes: 404 * 512 });
  });

  it("is read from this system", () => {
    expect(threadCount("0.20 0.18 0.12 1/80 11206\n")).to.equal(80);
    const counters = readHost();
    expect(counters.cpuUsageUs).to.be.greaterThan(0);
    expect(counters.memoryBytes).to.be.within(1, counters.memoryLimitBytes);
    expect(counters.pids).to.be.greaterThan(1);
  });
});
