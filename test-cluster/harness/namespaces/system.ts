// Helpers for namespaces, cgroups and processes of the machine. For tests and demos only: the product itself runs none
// of these programs.

import { type ExecFileSyncOptions, execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { readTextIfExists, unlessMissing } from "#base/node/files.ts";

export const run = (command: string, args: readonly string[], options: ExecFileSyncOptions = {}): string =>
  execFileSync(command, args, { encoding: "utf8", stdio: ["ignore", "pipe", "pipe"], ...options }) as string;

/** The cgroup hierarchies that contain a node's processes: every mounted v1 controller, and v2. */
export const cgroupRoots = (): string[] => {
  const base = "/sys/fs/cgroup";
  if (existsSync(join(base, "cgroup.procs"))) return [base];
  return readdirSync(base, { withFileTypes: true })
    .filter((e) => e.isDirectory() && existsSync(join(base, e.name, "cgroup.procs")))
    .map((e) => join(base, e.name));
};

/** Moves `pid` into the cgroup `path` in all hierarchies except cpuset. */
export const joinCgroup = (path: string, pid: number): void => {
  for (const root of cgroupRoots()) {
    // A new cpuset has no CPUs and accepts no processes. Nodes don't need one.
    if (root.endsWith("/cpuset")) continue;
    mkdirSync(join(root, path), { recursive: true });
    writeFileSync(join(root, path, "cgroup.procs"), String(pid));
  }
};

/** All folders in `dir`, the deepest first. A running agent may remove some of them meanwhile. */
const below = (dir: string): string[] => {
  try {
    return readdirSync(dir, { withFileTypes: true })
      .filter((e) => e.isDirectory())
      .flatMap((e) => [...below(join(dir, e.name)), join(dir, e.name)]);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
    throw error;
  }
};

export const cgroupProcesses = (path: string): number[] => {
  const pids = new Set<number>();
  for (const root of cgroupRoots())
    for (const dir of [...below(join(root, path)), join(root, path)]) {
      try {
        // Processes outside of this PID namespace have the number 0, which would stand for the own process group.
        for (const pid of readFileSync(join(dir, "cgroup.procs"), "utf8").split("\n"))
          if (pid !== "" && pid !== "0") pids.add(Number(pid));
      } catch (error) {
        if (!["ENOENT", "ENODEV"].includes((error as NodeJS.ErrnoException).code ?? "")) throw error;
      }
    }
  return [...pids];
};

/** The CPU time of all processes that have run in the cgroup and below it. */
export const cpuSecondsOf = (path: string): number => {
  for (const root of cgroupRoots()) {
    const nanoseconds = readTextIfExists(join(root, path, "cpuacct.usage"));
    if (nanoseconds !== undefined) return Number(nanoseconds) / 1e9;
    const microseconds = readTextIfExists(join(root, path, "cpu.stat"))?.match(/(?<=^usage_usec )\d+/m);
    if (microseconds) return Number(microseconds[0]) / 1e6;
  }
  return 0;
};

const KILL_MS = 60_000;

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** The kernel still uses a group for a moment after its last process was killed. */
export const removeCgroup = async (path: string): Promise<void> => {
  const deadline = Date.now() + KILL_MS;
  for (const root of cgroupRoots())
    for (const dir of [...below(join(root, path)), join(root, path)])
      while (existsSync(dir))
        try {
          rmdirSync(dir);
        } catch (error) {
          const { code } = error as NodeJS.ErrnoException;
          if (code === "ENOENT") break;
          if (code !== "EBUSY" || Date.now() > deadline) throw error;
          await sleep(20);
        }
};

/** With cgroup v1, the processes of a paused container only end once they are thawed. Cgroups may vanish meanwhile. */
const thaw = (path: string): void => {
  for (const dir of below(join("/sys/fs/cgroup/freezer", path)))
    unlessMissing(() => writeFileSync(join(dir, "freezer.state"), "THAWED"), ["ENOENT", "ENODEV"]);
};

/**
 * Kills all processes in the cgroup except `spared`. Repeats until none is left, because processes may fork in the
 * meantime.
 */
export const killCgroup = async (path: string, spared?: number): Promise<void> => {
  const deadline = Date.now() + KILL_MS;
  for (;;) {
    const pids = cgroupProcesses(path).filter((pid) => pid !== spared);
    if (pids.length === 0) return;
    if (Date.now() > deadline) throw new Error(`processes ${pids.join(", ")} of ${path} did not end after SIGKILL`);
    // As in a power loss, no process may see the end of another one.
    for (const signal of ["SIGSTOP", "SIGKILL"])
      for (const pid of pids) {
        try {
          process.kill(pid, signal);
        } catch (error) {
          if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
        }
      }
    thaw(path);
    await sleep(20);
  }
};

export const isAlive = (pid: number): boolean => {
  try {
    process.kill(pid, 0);
    return readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1]?.[0] !== "Z";
  } catch {
    return false;
  }
};
