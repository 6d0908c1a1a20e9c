// Tests how the kernel enforces a container's limits. They run with the host's version of cgroups, and with v2 in `make
// verify-release`.

import { execFileSync } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { DiskLimits } from "#proto/gen/types.ts";
import { taskError } from "#proto/model/task-error.ts";
import { detectCgroups } from "./cgroup.ts";
import { CrunRuntime } from "./crun-runtime.ts";
import type { Limits } from "./runtime.ts";
import { idleContainer } from "./testing/idle-container.ts";
import { describeWithCrun, findCgroups, makeRootfs } from "./testing/with-crun.ts";

describeWithCrun("container limits", fileURLToPath(import.meta.url), () => {
  const layout = detectCgroups();
  const v2 = layout.version === 2;
  const cgroupParent = `tswarm-limits-${process.pid}`;
  let dir: string;
  let runtime: CrunRuntime;
  let count = 0;

  const launch = async (script: string, limits: Partial<Limits>, diskLimits?: DiskLimits): Promise<string> => {
    const id = `task${count++}`;
    const spec = idleContainer(id, join(dir, "rootfs"), {
      args: ["sh", "-c", script],
      limits: { memoryBytes: 0, nanoCpus: 0, pids: 0, ...limits },
      diskLimits,
      logPath: join(dir, `${id}.log`),
      logLimits: { maxBytes: 1 << 20, files: 2 },
    });
    await runtime.create(spec);
    await runtime.start(id);
    return id;
  };
  /** Reads a file of the container's cgroup, whose name depends on the version. */
  const group = (id: string, controller: string, v1Name: string, v2Name: string): string =>
    readFileSync(join(layout.root, v2 ? "" : controller, cgroupParent, id, v2 ? v2Name : v1Name), "latin1").trim();
  const execCode = async (id: string, script: string): Promise<number> => {
    const handle = await runtime.exec(id, { args: ["sh", "-c", script] });
    handle.stdout.resume();
    handle.stderr.resume();
    return handle.exit;
  };
  const foundGroups = (): string => findCgroups(`*/${cgroupParent}*`);

  before(() => {
    dir = mkdtempSync("/tmp/tswarm-limits-");
    makeRootfs(join(dir, "rootfs"));
    mkdirSync(join(dir, "state"));
    runtime = new CrunRuntime({
      stateDir: join(dir, "state"),
      execDir: join(dir, "exec"),
      exitDir: join(dir, "exits"),
      cgroupParent,
    });
  });
  afterEach(async () => {
    for (const { id } of await runtime.list()) await runtime.remove(id);
  });
  after(async () => {
    await runtime.teardown();
    rmSync(dir, { recursive: true, force: true });
  });

  const ALLOCATE_200M = "dd if=/dev/zero of=/dev/null bs=200M count=1 2>/dev/null";

  it("reports an OOM kill of any process, and only in the container that exceeds its memory limit", async () => {
    const exceeding = await launch(`${ALLOCATE_200M}; echo $?; exit 4`, { memoryBytes: 16 << 20 });
    const other = await launch(`${ALLOCATE_200M}; exit 0`, { memoryBytes: 400 << 20 });
    expect(await runtime.wait(exceeding)).to.deep.include({
      code: 4,
      reason: taskError("out_of_memory", { exitCode: 4 }),
    });
    expect(readFileSync(join(dir, `${exceeding}.log`), "latin1")).to.match(/ 137\n/);
    expect(await runtime.wait(other)).to.deep.include({ code: 0, reason: undefined });
  });

  it("applies the memory limit to programs that are started by exec", async () => {
    const id = await launch("sleep 1000", { memoryBytes: 16 << 20 });
    expect(await execCode(id, ALLOCATE_200M)).to.equal(137);
    expect(await runtime.list()).to.containSubset([{ id, state: "running" }]);
    expect(await runtime.stop(id, 0)).to.deep.include({
      code: 137,
      reason: taskError("out_of_memory", { exitCode: 137 }),
    });
  });

  it("does not explain the end of a container with the OOM kill of an exec", async () => {
    const id = await launch("until [ -e /dev/shm/end ]; do sleep 0.1; done; exit 3", { memoryBytes: 16 << 20 });
    expect(await execCode(id, ALLOCATE_200M)).to.equal(137);
    await execCode(id, "touch /dev/shm/end");
    expect(await runtime.wait(id)).to.deep.include({ code: 3, reason: undefined });
  });

  it("tells of the OOM kill of a child at once, and does not explain a later end with it", async () => {
    const untilFile = (name: string) => `until [ -e /dev/shm/${name} ]; do sleep 0.1; done`;
    const id = await launch(`${untilFile("go")}; ${ALLOCATE_200M}; ${untilFile("end")}; exit 3`, {
      memoryBytes: 16 << 20,
    });
    const [pid] = (await runtime.list()).map((container) => container.pid);
    const killed = Promise.withResolvers<number>();
    const exit = runtime.wait(id, killed.resolve);
    // An exec would note the kill by itself.
    writeFileSync(`/proc/${pid}/root/dev/shm/go`, "");
    expect(await killed.promise).to.equal(1);
    while (!existsSync(join(dir, "state", id, "survived-oom-kills"))) await new Promise((next) => setTimeout(next, 50));
    writeFileSync(`/proc/${pid}/root/dev/shm/end`, "");
    expect(await exit).to.deep.include({ code: 3, reason: undefined });
  });

  it("tells of an OOM kill before the end that follows it at once", async () => {
    const id = await launch(`sleep 0.3; ${ALLOCATE_200M}; exit 0`, { memoryBytes: 16 << 20 });
    const counts: number[] = [];
    await runtime.wait(id, (count) => counts.push(count));
    expect(counts).to.deep.equal([1]);
  });

  it("does not explain a SIGKILL with an OOM kill long before", async () => {
    const id = await launch("sleep 1000", { memoryBytes: 16 << 20 });
    expect(await execCode(id, ALLOCATE_200M)).to.equal(137);
    const note = join(dir, "state", id, "survived-oom-kills");
    while (!existsSync(note)) await new Promise((next) => setTimeout(next, 50));
    utimesSync(note, 1, 1);
    expect(await runtime.stop(id, 0)).to.deep.include({ code: 137, reason: undefined });
  });

  it("counts files in a tmpfs as memory, and reports the limit", async () => {
    const id = await launch("dd if=/dev/zero of=/dev/shm/file bs=1M count=20 2>/dev/null; sleep 1000", {
      memoryBytes: 64 << 20,
    });
    expect(await execCode(id, "while [ $(wc -c </dev/shm/file) != 20971520 ]; do sleep 0.05; done")).to.equal(0);
    const { memoryBytes, memoryLimitBytes } = await runtime.stats(id);
    expect(memoryLimitBytes).to.equal(64 << 20);
    expect(memoryBytes).to.be.within(20 << 20, 64 << 20);
  });

  it("sets the swappiness where control groups have one", async () => {
    const id = await launch("sleep 1000", { memorySwappiness: 7 });
    if (!v2) expect(group(id, "memory", "memory.swappiness", "")).to.equal("7");
    expect(await runtime.list()).to.containSubset([{ id, state: "running" }]);
  });

  it("limits the number of processes", async () => {
    const id = await launch("sleep 1000 & sleep 1000 & (sleep 1000 & sleep 1000 & sleep 1000); exec sleep 1000", {
      pids: 4,
    });
    const rejected = () => Number(/\d+$/.exec(group(id, "pids", "pids.events", "pids.events"))?.[0]);
    while (rejected() === 0) await new Promise((next) => setTimeout(next, 20));
    const { pids } = await runtime.stats(id);
    expect(pids).to.be.within(1, 4);
    expect(await runtime.pids(id)).to.have.length.within(1, 4);
    expect(group(id, "pids", "pids.max", "pids.max")).to.equal("4");
  });

  it("limits the use of a disk, and refuses other files", async () => {
    const numbers = readFileSync(`/sys/block/${readdirSync("/sys/block").at(-1)}/dev`, "latin1").trim();
    const path = join(dir, "disk");
    execFileSync("mknod", [path, "b", ...numbers.split(":")]);
    const limited = (limits: Partial<DiskLimits>) => launch("sleep 1000", {}, DiskLimits.fromPartial(limits));
    const [readBps, writeBps, readIops, writeIops] = [2 ** 33, 2 ** 20, 300, 400].map((rate) => [{ path, rate }]);
    const id = await limited({ readBps, writeBps, readIops, writeIops });
    const ofV1 = (name: string) => group(id, "blkio", `blkio.throttle.${name}_device`, "").replace(`${numbers} `, "");
    const found = v2
      ? group(id, "", "", "io.max").match(/(?<==)\d+/g)
      : ["read_bps", "write_bps", "read_iops", "write_iops"].map(ofV1);
    expect(found).to.deep.equal(["8589934592", "1048576", "300", "400"]);
    const refusal = (other: string) => limited({ readBps: [{ path: other, rate: 2 }] }).catch(String);
    expect(await refusal("/dev/null")).to.include("/dev/null is not a whole disk");
    expect(await refusal("/dev/absent")).to.include("/dev/absent does not exist on this node");
  });

  it("limits the CPU time, and reports the time used", async () => {
    const id = await launch("while :; do :; done", { nanoCpus: 2e8 });
    if (v2) expect(group(id, "", "", "cpu.max")).to.equal("20000 100000");
    else expect(group(id, "cpu", "cpu.cfs_quota_us", "")).to.equal("20000");
    const throttled = () => Number(/^nr_throttled (\d+)$/m.exec(group(id, "cpu", "cpu.stat", "cpu.stat"))?.[1]);
    while (throttled() < 5) await new Promise((next) => setTimeout(next, 20));
    const { cpuUsageUs, memoryLimitBytes, cpuDetails } = await runtime.stats(id, true);
    const { userUs, systemUs, periods, throttledPeriods, throttledUs } = cpuDetails!;
    expect(throttledPeriods).to.be.within(5, periods);
    expect(Math.min(throttledUs, userUs + systemUs)).to.be.greaterThan(0);
    expect(cpuUsageUs).to.be.greaterThan(10_000);
    expect(memoryLimitBytes).to.equal(0);
  });

  it("allows creating every device node, but opening only the listed devices", async () => {
    const id = await launch("sleep 1000", {});
    expect(await execCode(id, "mknod /dev/void c 1 3 && echo x >/dev/void")).to.equal(0);
    const handle = await runtime.exec(id, { args: ["sh", "-c", "mknod /dev/loops c 10 237 && cat /dev/loops"] });
    handle.stdout.resume();
    let text = "";
    handle.stderr.on("data", (chunk) => {
      text += chunk;
    });
    expect(await handle.exit).to.equal(1);
    expect(text).to.include("Operation not permitted");
  });

  it("removes the cgroups of containers that have reached their limits, and the parent cgroup", async () => {
    const ids = [
      await launch(`${ALLOCATE_200M}; sleep 1000`, { memoryBytes: 16 << 20 }),
      await launch("sleep 1000 & sleep 1000 & sleep 1000 & wait", { pids: 2 }),
    ];
    expect(foundGroups()).to.include(ids[0]).and.to.include(ids[1]);
    for (const id of ids) await runtime.remove(id);
    expect(foundGroups()).to.not.include("task");
    await runtime.teardown();
    expect(foundGroups()).to.equal("");
    expect(existsSync(join(dir, "state"))).to.equal(true);
    runtime = new CrunRuntime({
      stateDir: join(dir, "state"),
      execDir: join(dir, "exec"),
      exitDir: join(dir, "exits"),
      cgroupParent,
    });
  });
});
