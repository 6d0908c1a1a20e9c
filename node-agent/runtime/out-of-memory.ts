// Decides whether a container has ended for lack of memory. The kernel only counts the OOM kills of the whole control group,
// which has the processes of execs too. Kills during an exec that the container has outlived are therefore noted in its directory,
// and don't explain its end.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runningThread } from "#net/kernel/running-thread.ts";

export type MemoryOfContainer = {
  readonly bundle: string;
  /** The container's first process. */
  readonly pid: number;
  /** Reads the number of OOM kills in its control group. */
  readonly kills: () => number;
};

/** The exit code after SIGKILL. */
const KILLED = 137;

const survivedPath = (bundle: string): string => join(bundle, "survived-oom-kills");

/** Call this before an exec starts, and the returned function when it has ended. */
export const watchOomKillsOfExec = ({ bundle, pid, kills }: MemoryOfContainer): (() => void) => {
  const before = kills();
  return () => {
    const after = kills();
    // A first process that ends leaves its namespaces, and only then the kernel kills the execs.
    if (after > before && runningThread(pid) !== undefined) writeFileSync(survivedPath(bundle), String(after));
  };
};

/** @param code the exit code of the container, if it is known */
export const ranOutOfMemory = ({ bundle, kills }: MemoryOfContainer, code: number | undefined): boolean => {
  const path = survivedPath(bundle);
  // The kernel may have killed the first process together with an exec.
  const survived = code !== KILLED && existsSync(path) ? Number(readFileSync(path, "latin1")) : 0;
  return kills() > survived;
};
