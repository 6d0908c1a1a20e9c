import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import {
  cgroupProcesses,
  cgroupStats,
  cpuDetails,
  detectCgroups,
  exhaustedLimit,
  memoryDetails,
  oomKills,
  removeEmptyCgroup,
} from "./cgroup.ts";

// The texts are those of Linux 6.1. limits.test.ts tests the kernel's behaviour.
describe("cgroup v2", () => {
  let root: string;
  const group = "/tswarm/one";
  const write = (files: Record<string, string>) => {
    for (const [name, text] of Object.entries(files)) writeFileSync(join(root, group, name), text);
  };

  beforeEach(() => {
    root = mkdtempSync("/tmp/tswarm-cgroup-");
    mkdirSync(join(root, group), { recursive: true });
    writeFileSync(join(root, "cgroup.controllers"), "cpuset cpu io memory hugetlb pids rdma misc\n");
  });
  afterEach(() => rmSync(root, { recursive: true, force: true }));

  it("is distinguished from a mixed layout by cgroup.controllers in the root", () => {
    expect(detectCgroups(root).version).to.equal(2);
    rmSync(join(root, "cgroup.controllers"));
    mkdirSync(join(root, "unified"));
    writeFileSync(join(root, "unified/cgroup.controllers"), "\n");
    expect(detectCgroups(root).version).to.equal(1);
  });

  it("returns statistics with and without a memory limit", () => {
    const layout = detectCgroups(root);
    write({
      "cpu.stat": "usage_usec 1234567\nuser_usec 1000000\nsystem_usec 234567\nnr_periods 9\n",
      "memory.current": "21671936\n",
      "memory.stat": "anon 1000000\ninactive_file 1671936\nactive_file 0\n",
      "memory.max": "67108864\n",
      "io.stat":
        "254:0 rbytes=4096 wbytes=8192 rios=1 wios=2 dbytes=0 dios=0\n8:0 \n7:0 rbytes=1 wbytes=2 rios=1 wios=2 dbytes=0 dios=0\n",
      "pids.current": "3\n",
      "cgroup.procs": "41\n42\n",
    });
    const stats = { cpuUsageUs: 1_234_567, memoryBytes: 20_000_000, readBytes: 4097, writtenBytes: 8194, pids: 3 };
    expect(cgroupStats(layout, group)).to.deep.equal({ ...stats, memoryLimitBytes: 64 << 20 });
    expect(cgroupProcesses(layout, group)).to.deep.equal([41, 42]);
    write({ "memory.max": "max\n" });
    expect(cgroupStats(layout, group)).to.deep.equal({ ...stats, memoryLimitBytes: 0 });
  });

  it("returns the same statistics with cgroup v1", () => {
    rmSync(join(root, "cgroup.controllers"));
    const files = {
      "cpuacct/cpuacct.usage": "1234567000\n",
      "memory/memory.usage_in_bytes": "21671936\n",
      "memory/memory.stat": "cache 0\ninactive_file 5\ntotal_inactive_file 1671936\n",
      "memory/memory.limit_in_bytes": "9223372036854771712\n",
      "blkio/blkio.throttle.io_service_bytes_recursive":
        "254:0 Read 4096\n254:0 Write 8192\n254:0 Sync 0\n254:0 Total 12288\n7:0 Read 1\n7:0 Write 2\nTotal 12291\n",
      "pids/pids.current": "3\n",
    };
    for (const [path, text] of Object.entries(files)) {
      const [controller, file] = path.split("/") as [string, string];
      mkdirSync(join(root, controller, group), { recursive: true });
      writeFileSync(join(root, controller, group, file), text);
    }
    expect(cgroupStats(detectCgroups(root), group)).to.deep.equal({
      cpuUsageUs: 1_234_567,
      memoryBytes: 20_000_000,
      memoryLimitBytes: 0,
      readBytes: 4097,
      writtenBytes: 8194,
      pids: 3,
    });
  });

  for (const [version, files] of [
    [1, { "memory.usage_in_bytes": "30", "memory.max_usage_in_bytes": "40", "memory.failcnt": "2" }],
    [2, { "memory.current": "30", "memory.peak": "40", "memory.events": "high 0\nmax 2" }],
  ] as const)
    it(`returns the details of memory with cgroup v${version}`, () => {
      const folder = join(root, version === 1 ? "memory" : "", group);
      mkdirSync(folder, { recursive: true });
      for (const [name, text] of Object.entries({ ...files, "memory.stat": "anon 20\ninactive_file 10" }))
        writeFileSync(join(folder, name), `${text}\n`);
      expect(memoryDetails({ version, root }, group)).to.deep.equal({
        totalBytes: 30,
        peakBytes: 40,
        limitHits: 2,
        counters: { anon: 20, inactive_file: 10 },
      });
    });

  const PERIODS = "nr_periods 9\nnr_throttled 4\n";
  for (const [version, files] of [
    [1, { "cpu/cpu.stat": `${PERIODS}throttled_time 6000\n`, "cpuacct/cpuacct.stat": "user 3\nsystem 2\n" }],
    [2, { "/cpu.stat": `usage_usec 50000\nuser_usec 30000\nsystem_usec 20000\n${PERIODS}throttled_usec 6\n` }],
  ] as const)
    it(`returns the details of CPU time with cgroup v${version}`, () => {
      for (const [path, text] of Object.entries(files)) {
        const [controller, file] = path.split("/") as [string, string];
        mkdirSync(join(root, controller, group), { recursive: true });
        writeFileSync(join(root, controller, group, file), text);
      }
      if (version === 1) writeFileSync(join(root, "cpuacct", group, "cpuacct.usage_percpu"), "7000 0 \n");
      expect(cpuDetails({ version, root }, group)).to.deep.equal({
        perCpuUs: version === 1 ? [7, 0] : [],
        userUs: 30_000,
        systemUs: 20_000,
        periods: 9,
        throttledPeriods: 4,
        throttledUs: 6,
      });
    });

  it("says which limit leaves no room for another container, also in a parent group", () => {
    const layout = detectCgroups(root);
    expect(exhaustedLimit(layout, group)).to.equal("");
    write({ "pids.max": "max\n", "pids.current": "1000\n", "memory.max": "max\n", "memory.current": "5000000000\n" });
    expect(exhaustedLimit(layout, group)).to.equal("");
    writeFileSync(join(root, "tswarm/pids.max"), "100\n");
    writeFileSync(join(root, "tswarm/pids.current"), "90\n");
    expect(exhaustedLimit(layout, group)).to.equal("");
    writeFileSync(join(root, "tswarm/pids.current"), "91\n");
    const reason = "the control group /tswarm has 91 processes and threads, and its limit is 100 (pids.max)";
    expect(exhaustedLimit(layout, group)).to.equal(reason);
    // The kernel frees cached files when it needs memory.
    write({
      "memory.max": "5368709120\n",
      "memory.current": "5360000000\n",
      "memory.stat": "inactive_file 60000000\n",
    });
    expect(exhaustedLimit(layout, group)).to.equal(reason);
    write({ "memory.stat": "inactive_file 0\nactive_file 60000000\n" });
    expect(exhaustedLimit(layout, group)).to.equal(reason);
    write({ "memory.stat": "inactive_file 0\nactive_file 0\n" });
    expect(exhaustedLimit(layout, group)).to.equal(
      "the control group /tswarm/one uses 5111 MiB of memory, and its limit is 5120 MiB",
    );
  });

  it("reports a container as OOM-killed only if a process was killed", () => {
    const layout = detectCgroups(root);
    const events = (oom: number, kill: number, groupKill: number) =>
      write({
        "memory.events": `low 0\nhigh 0\nmax 120\noom ${oom}\noom_kill ${kill}\noom_group_kill ${groupKill}\n`,
      });
    events(1, 0, 1);
    expect(oomKills(layout, group)).to.equal(0);
    events(1, 2, 0);
    expect(oomKills(layout, group)).to.be.above(0);
    rmSync(join(root, group), { recursive: true });
    expect(oomKills(layout, group)).to.equal(0);
    expect(cgroupProcesses(layout, group)).to.deep.equal([]);
  });

  it("removes a group, but not while it has child groups", () => {
    const layout = detectCgroups(root);
    removeEmptyCgroup(layout, "/tswarm");
    expect(cgroupProcesses(layout, group)).to.deep.equal([]);
    write({ "cgroup.procs": "1\n" });
    expect(cgroupProcesses(layout, group)).to.deep.equal([1]);
    rmSync(join(root, group, "cgroup.procs"));
    removeEmptyCgroup(layout, group);
    expect(() => write({ "cgroup.procs": "" })).to.throw("ENOENT");
  });
});
