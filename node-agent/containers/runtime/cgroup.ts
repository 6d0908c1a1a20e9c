// Reads and removes the control groups that the OCI runtime created. With cgroup v2 there is one hierarchy. With v1
// there is one per controller. A host with v1 that also mounts a v2 hierarchy without controllers counts as v1.

import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { attempt, succeeds } from "#base/attempt.ts";
import { TswarmError } from "#base/errors.ts";
import type { CpuDetails, MemoryDetails } from "#proto/gen/control.ts";
import type { CgroupFeatures } from "#proto/gen/types.ts";
import { CPU_PERIOD_US, cpuQuota } from "./oci/bundle.ts";
import type { ContainerStats, Limits } from "./runtime.ts";

export type CgroupLayout = { readonly version: 1 | 2; readonly root: string };

/** Only a v2 hierarchy has cgroup.controllers in its root (Documentation/admin-guide/cgroup-v2.rst). */
export const detectCgroups = (root = "/sys/fs/cgroup"): CgroupLayout => ({
  version: existsSync(join(root, "cgroup.controllers")) ? 2 : 1,
  root,
});

/**
 * The root group has no files for weights. So this looks for other signs of the two parts of the kernel that have weights: the
 * scheduler BFQ, and the controller iocost.
 */
export const cgroupFeatures = ({ version, root }: CgroupLayout, modules = "/sys/module"): CgroupFeatures => {
  if (version === 1) {
    const hasBfq = existsSync(join(root, "blkio/blkio.bfq.io_service_bytes"));
    return { oomKillDisable: true, diskWeight: hasBfq, deviceWeights: hasBfq };
  }
  const hasIo = readFileSync(join(root, "cgroup.controllers"), "latin1").split(/\s/).includes("io");
  const hasBfq = hasIo && existsSync(join(modules, "bfq"));
  const hasCost = hasIo && existsSync(join(root, "io.cost.model"));
  return { oomKillDisable: false, diskWeight: hasBfq || hasCost, deviceWeights: hasBfq };
};

/** The directories of a group such as "/tswarm/id", in every hierarchy that has it. */
const foldersOf = (layout: CgroupLayout, path: string): string[] =>
  (layout.version === 2 ? [""] : readdirSync(layout.root))
    .map((name) => join(layout.root, name, path))
    .filter(existsSync);

/**
 * The group of the v2 hierarchy that has the processes of all containers. Hosts with v1 have this hierarchy too, and
 * there the containers stay in the group of the agent.
 */
export const containerGroup = (cgroupParent: string, { version, root } = detectCgroups()): string => {
  if (version === 1) return /^0::(.*)$/m.exec(readFileSync("/proc/self/cgroup", "latin1"))?.[1] ?? "/";
  // crun creates it with the first container.
  mkdirSync(join(root, cgroupParent), { recursive: true });
  return `/${cgroupParent}`;
};

/** Creates a group. With v1, only in the hierarchies of these controllers, if the host has them. */
export const createCgroup = ({ version, root }: CgroupLayout, path: string, controllers: readonly string[]): void => {
  const hierarchies = version === 2 ? [root] : controllers.map((name) => join(root, name)).filter(existsSync);
  for (const hierarchy of hierarchies) mkdirSync(join(hierarchy, path), { recursive: true });
};

/** The names of the groups directly below a group. */
export const childGroups = (layout: CgroupLayout, path: string): string[] =>
  (attempt(() => readdirSync(fileOf(layout, "cpu", path, ""), { withFileTypes: true })) ?? [])
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => name);

/** The files to which a process writes "0" to join the group. */
export const joinFiles = (layout: CgroupLayout, path: string): string[] =>
  foldersOf(layout, path)
    .map((folder) => join(folder, "cgroup.procs"))
    .filter(existsSync);

const fileOf = ({ version, root }: CgroupLayout, controller: string, path: string, file: string): string =>
  join(root, version === 2 ? "" : controller, path, file);

const read = (layout: CgroupLayout, controller: string, path: string, file: string): string | undefined =>
  // With other encodings, Node.js allocates 64 kB for each read of a file whose size is unknown.
  attempt(() => readFileSync(fileOf(layout, controller, path, file), "utf8"));

const field = (text: string | undefined, name: string): number =>
  Number(
    text
      ?.split("\n")
      .find((line) => line.startsWith(`${name} `))
      ?.slice(name.length + 1) ?? 0,
  );

/** How many processes of this group the OOM killer has killed. 0 when the group no longer exists. */
export const oomKills = (layout: CgroupLayout, path: string): number =>
  field(read(layout, "memory", path, layout.version === 2 ? "memory.events" : "memory.oom_control"), "oom_kill");

/** The host pids of the group's processes. */
export const cgroupProcesses = (layout: CgroupLayout, path: string): number[] =>
  (read(layout, "pids", path, "cgroup.procs") ?? "").split("\n").filter(Boolean).map(Number);

/**
 * Freezes the group's processes, or continues them. With v1, not even SIGKILL ends a frozen process. Returns false if the
 * group no longer exists, or the kernel can't freeze groups.
 */
export const freeze = (layout: CgroupLayout, path: string, isFrozen: boolean): boolean =>
  layout.version === 2
    ? write(layout, "", path, "cgroup.freeze", isFrozen ? "1" : "0")
    : write(layout, "freezer", path, "freezer.state", isFrozen ? "FROZEN" : "THAWED");

/** The file that continues a frozen group, and the text to write to it. */
export const thawCommand = (layout: CgroupLayout, path: string): [file: string, text: string] =>
  layout.version === 2
    ? [fileOf(layout, "", path, "cgroup.freeze"), "0"]
    : [fileOf(layout, "freezer", path, "freezer.state"), "THAWED"];

/** False while the group is frozen, or is being frozen. */
export const isThawed = (layout: CgroupLayout, path: string): boolean => {
  const [file, text] = thawCommand(layout, path);
  return (attempt(() => readFileSync(file, "utf8").trim()) ?? text) === text;
};

/** The range of weights in v2 is 1 to 10000, and that of shares in v1 2 to 262144. crun converts them in the same way. */
const cpuWeight = (shares: number): number =>
  shares === 0 ? 100 : 1 + Math.floor(((Math.min(Math.max(shares, 2), 262_144) - 2) * 9999) / 262_142);

/**
 * Changes the limits of a group. `crun update` can't remove them. Throws `conflict` if the kernel refuses, for example
 * because the group uses more memory.
 */
export const setLimits = (layout: CgroupLayout, path: string, limits: Limits): void => {
  const { memoryBytes, memorySwapBytes = 0, nanoCpus, pids, cpuShares = 0, cpusetCpus = "", cpusetMems = "" } = limits;
  const total = memoryBytes === 0 ? -1 : memorySwapBytes || 2 * memoryBytes;
  const quota = nanoCpus === 0 ? -1 : cpuQuota(nanoCpus);
  const set = (controller: string, file: string, value: string): void => {
    if (!write(layout, controller, path, file, value))
      throw new TswarmError("conflict", `the kernel refuses ${value} for ${file} of the container's control group`);
  };
  if (layout.version === 2) {
    // Without support for swap there is no such file.
    write(layout, "", path, "memory.swap.max", total < 0 ? "max" : `${total - memoryBytes}`);
    set("", "memory.max", memoryBytes === 0 ? "max" : `${memoryBytes}`);
    set("", "cpu.max", `${quota < 0 ? "max" : quota} ${CPU_PERIOD_US}`);
    set("", "cpu.weight", `${cpuWeight(cpuShares)}`);
  } else {
    // The limit of both must never be below that of memory, so a higher one has to be set first, and a lower one last.
    write(layout, "memory", path, "memory.memsw.limit_in_bytes", `${total}`);
    set("memory", "memory.limit_in_bytes", memoryBytes === 0 ? "-1" : `${memoryBytes}`);
    write(layout, "memory", path, "memory.memsw.limit_in_bytes", `${total}`);
    set("cpu", "cpu.cfs_quota_us", `${quota}`);
    set("cpu", "cpu.shares", `${cpuShares || 1024}`);
  }
  if (cpusetCpus !== "") set("cpuset", "cpuset.cpus", cpusetCpus);
  if (cpusetMems !== "") set("cpuset", "cpuset.mems", cpusetMems);
  set("pids", "pids.max", pids === 0 ? "max" : `${pids}`);
  setDiskWeight(layout, path, limits.diskWeight ?? 0);
};

/** Does nothing if one of the groups does not exist. */
export const copyCpuLimits = (layout: CgroupLayout, from: string, to: string): void => {
  for (const file of layout.version === 2
    ? ["cpu.max", "cpu.weight"]
    : ["cpu.cfs_period_us", "cpu.cfs_quota_us", "cpu.shares"]) {
    const value = read(layout, "cpu", from, file);
    if (value !== undefined) write(layout, "cpu", to, file, value);
  }
};

export type SharedLimits = { readonly memoryBytes: number; readonly pids: number };

const limitFile = ({ version }: CgroupLayout, name: keyof SharedLimits): [controller: string, file: string] =>
  name === "pids" ? ["pids", "pids.max"] : ["memory", version === 2 ? "memory.max" : "memory.limit_in_bytes"];

/** 0 means no limit. */
export const limitsOfGroup = (layout: CgroupLayout, path: string): SharedLimits => {
  const limitOf = (name: keyof SharedLimits): number => {
    const [controller, file] = limitFile(layout, name);
    return limit(read(layout, controller, path, file));
  };
  return { memoryBytes: limitOf("memoryBytes"), pids: limitOf("pids") };
};

/** Returns false if the kernel refuses it, or the group lacks the controller. */
export const limitGroup = (layout: CgroupLayout, path: string, name: keyof SharedLimits, value: number): boolean => {
  const [controller, file] = limitFile(layout, name);
  return write(layout, controller, path, file, `${value}`);
};

/** Sets a weight from 10 to 1000 for all schedulers of disks. Does nothing for 0. Throws `unsupported` if none has weights. */
export const setDiskWeight = (layout: CgroupLayout, path: string, weight: number): void => {
  if (weight === 0) return;
  const files =
    layout.version === 1
      ? { "blkio.bfq.weight": weight }
      : // The range of io.weight is 1 to 10000.
        { "io.bfq.weight": weight, "io.weight": 1 + Math.floor(((weight - 10) * 9999) / 990) };
  const written = Object.entries(files).filter(([file, value]) => write(layout, "blkio", path, file, `${value}`));
  if (written.length === 0) throw new TswarmError("unsupported", "the kernel of this node has no weights for disks");
};

const write = (layout: CgroupLayout, controller: string, path: string, file: string, value: string): boolean =>
  succeeds(() => writeFileSync(fileOf(layout, controller, path, file), value, { flag: "r+" }));

/** The memory limit in bytes, or 0 without a limit: v2 says "max" then, v1 the largest page-aligned number. */
const limit = (text: string | undefined): number => {
  const bytes = Number(text?.trim());
  return Number.isFinite(bytes) && bytes < 2 ** 62 ? bytes : 0;
};

/** Adds the numbers that `pattern` captures. There is one for each block device. */
const sum = (text: string | undefined, pattern: RegExp): number =>
  [...(text ?? "").matchAll(pattern)].reduce((total, [, bytes]) => total + Number(bytes), 0);

/** The resource usage of a group. All zero when the group no longer exists. */
export const cgroupStats = (layout: CgroupLayout, path: string): ContainerStats => {
  const number = (controller: string, file: string) => Number(read(layout, controller, path, file) ?? 0);
  const memory = read(layout, "memory", path, "memory.stat");
  if (layout.version === 2) {
    const io = read(layout, "", path, "io.stat");
    return {
      cpuUsageUs: field(read(layout, "", path, "cpu.stat"), "usage_usec"),
      memoryBytes: Math.max(0, number("", "memory.current") - field(memory, "inactive_file")),
      memoryLimitBytes: limit(read(layout, "", path, "memory.max")),
      readBytes: sum(io, /\brbytes=(\d+)/g),
      writtenBytes: sum(io, /\bwbytes=(\d+)/g),
      pids: number("", "pids.current"),
    };
  }
  const io = read(layout, "blkio", path, "blkio.throttle.io_service_bytes_recursive");
  return {
    cpuUsageUs: Math.round(number("cpuacct", "cpuacct.usage") / 1000),
    memoryBytes: Math.max(0, number("memory", "memory.usage_in_bytes") - field(memory, "total_inactive_file")),
    memoryLimitBytes: limit(read(layout, "memory", path, "memory.limit_in_bytes")),
    readBytes: sum(io, / Read (\d+)/g),
    writtenBytes: sum(io, / Write (\d+)/g),
    pids: number("pids", "pids.current"),
  };
};

/** What the kernel knows about the memory of a group. The names of the counters depend on the version of cgroups. */
export const memoryDetails = (layout: CgroupLayout, path: string): MemoryDetails => {
  const text = (file: string): string => read(layout, "memory", path, file) ?? "";
  const lines = [...text("memory.stat").matchAll(/^(\w+) (\d+)$/gm)];
  const isV2 = layout.version === 2;
  return {
    totalBytes: Number(text(isV2 ? "memory.current" : "memory.usage_in_bytes")),
    peakBytes: Number(text(isV2 ? "memory.peak" : "memory.max_usage_in_bytes")),
    limitHits: isV2 ? field(text("memory.events"), "max") : Number(text("memory.failcnt")),
    counters: Object.fromEntries(lines.map(([, name, value]) => [name, Number(value)])),
  };
};

/** cgroup v1 counts the times of user and system in ticks of USER_HZ, which is 100 on all supported architectures. */
const TICK_US = 10_000;

/** How a group has spent its CPU time, and how often its limit has stopped it (Documentation/scheduler/sched-bwc.rst). */
export const cpuDetails = (layout: CgroupLayout, path: string): CpuDetails => {
  const cpu = read(layout, "cpu", path, "cpu.stat");
  const periods = { periods: field(cpu, "nr_periods"), throttledPeriods: field(cpu, "nr_throttled") };
  if (layout.version === 2)
    return {
      userUs: field(cpu, "user_usec"),
      systemUs: field(cpu, "system_usec"),
      throttledUs: field(cpu, "throttled_usec"),
      perCpuUs: [],
      ...periods,
    };
  const ticks = read(layout, "cpuacct", path, "cpuacct.stat");
  const perCpuNs = read(layout, "cpuacct", path, "cpuacct.usage_percpu")?.match(/\d+/g) ?? [];
  return {
    perCpuUs: perCpuNs.map((ns) => Math.round(Number(ns) / 1_000)),
    userUs: field(ticks, "user") * TICK_US,
    systemUs: field(ticks, "system") * TICK_US,
    throttledUs: Math.round(field(cpu, "throttled_time") / 1_000),
    ...periods,
  };
};

/** The group of a process, from the text of its /proc/PID/cgroup. */
export const groupIn = ({ version }: CgroupLayout, text: string): string | undefined =>
  (version === 2 ? /^0::(.*)$/m : /^\d+:pids:(.*)$/m).exec(text)?.[1];

/** What can keep the processes of a group from working. `maxPids` is 0 without a limit. */
export const restraints = (layout: CgroupLayout, path: string): { frozen: boolean; pids: number; maxPids: number } => ({
  frozen:
    layout.version === 2
      ? field(read(layout, "", path, "cgroup.events"), "frozen") === 1
      : read(layout, "freezer", path, "freezer.state")?.trim() === "FROZEN",
  pids: Number(read(layout, "pids", path, "pids.current") ?? 0),
  maxPids: limit(read(layout, "pids", path, "pids.max")),
});

/** A container needs a few processes, with those of conmon and crun. */
const MIN_PIDS = 10;
const MIN_MEMORY_BYTES = 16 << 20;

const mebibytes = (bytes: number): number => Math.floor(bytes / 2 ** 20);

/** The memory of a group without its cached files. The kernel also frees those that are read often when a container needs memory. */
export const unreclaimableBytes = (layout: CgroupLayout, path: string): number =>
  cgroupStats(layout, path).memoryBytes -
  field(read(layout, "memory", path, "memory.stat"), `${layout.version === 2 ? "" : "total_"}active_file`);

/** Says which limit of a group or of its parents leaves no room for another container. Empty if there is room. */
export const exhaustedLimit = (layout: CgroupLayout, path: string): string => {
  const { pids, memoryLimitBytes } = cgroupStats(layout, path);
  const memoryBytes = unreclaimableBytes(layout, path);
  const mostPids = limit(read(layout, "pids", path, "pids.max"));
  if (mostPids > 0 && pids > mostPids - MIN_PIDS)
    return `the control group ${path} has ${pids} processes and threads, and its limit is ${mostPids} (pids.max)`;
  if (memoryLimitBytes > 0 && memoryBytes > memoryLimitBytes - MIN_MEMORY_BYTES)
    return `the control group ${path} uses ${mebibytes(memoryBytes)} MiB of memory, and its limit is ${mebibytes(memoryLimitBytes)} MiB`;
  return path === "/" ? "" : exhaustedLimit(layout, dirname(path));
};

/**
 * Removes what crun 1.8 leaves behind on v1: it writes a file cgroup.procs below the directory "unified" although no
 * hierarchy is mounted there. A mounted hierarchy is never touched.
 */
export const removeStrayFiles = (layout: CgroupLayout, path: string): void => {
  const folder = join(layout.root, "unified", path);
  if (layout.version === 1 && !existsSync(join(layout.root, "unified", "cgroup.procs")))
    rmSync(folder, { recursive: true, force: true });
};

/**
 * Kills the processes of a group, and removes it from every hierarchy. Gives up after a second, because a process may
 * hang in the kernel.
 */
export const endCgroup = async (layout: CgroupLayout, path: string): Promise<void> => {
  const deadline = Date.now() + 1000;
  for (;;) {
    // A process may just have ended.
    for (const pid of cgroupProcesses(layout, path)) succeeds(() => process.kill(pid, "SIGKILL"));
    if (removeEmptyCgroup(layout, path) || Date.now() > deadline) return;
    await sleep(20);
  }
};

/** Removes a group from every hierarchy. A group that still has processes or child groups stays. Returns whether it is gone. */
export const removeEmptyCgroup = (layout: CgroupLayout, path: string): boolean => {
  // Fails with EBUSY if the group is still in use.
  for (const folder of foldersOf(layout, path)) succeeds(() => rmdirSync(folder));
  return foldersOf(layout, path).length === 0;
};
