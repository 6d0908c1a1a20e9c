// Follows the OOM kills in a container, and decides whether it has ended for lack of memory. The kernel only counts the kills of
// the whole control group, which has child processes and execs too. Kills that the container has outlived are therefore noted in
// its directory, and don't explain its end.
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { unlessMissing } from "#base/node/files.ts";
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
/** The kernel may notify before it kills, and many times a second. */
const READ_DELAY_MS = 200;
/** A container that ends within this time after the kill of a child has probably ended because of it. */
const SURVIVAL_MS = 2_000;
/** A killed process with much memory needs time to end. Only then can a shell pass on its exit code. */
const SLOWEST_KILL_MS = 60_000;

const survivedPath = (bundle: string): string => join(bundle, "survived-oom-kills");

const survivedKills = (bundle: string): number =>
  Number(unlessMissing(() => readFileSync(survivedPath(bundle), "latin1")) ?? 0);

/** The time of the file is that of the last kill, so it is only written for new ones. */
const noteSurvived = ({ bundle, pid }: MemoryOfContainer, kills: number): void => {
  if (kills <= survivedKills(bundle)) return;
  // A first process that ends leaves its namespaces, and only then the kernel kills the others.
  if (runningThread(pid) !== undefined) writeFileSync(survivedPath(bundle), String(kills));
};

/** Call this before an exec starts, and the returned function when it has ended. */
export const watchOomKillsOfExec = (memory: MemoryOfContainer): (() => void) => {
  const before = memory.kills();
  return () => {
    const after = memory.kills();
    if (after > before) noteSurvived(memory, after);
  };
};

export type OomWatch = {
  /** Calls `listener` with the number of kills whenever it grows, and at once if there were some. Replaces the former listener. */
  listen(listener: (count: number) => void): void;
  /** Ends the watch, after a last look. */
  close(): void;
};

/**
 * @param subscribe see `watchMemoryEvents`
 * @param onError gets failures, after which kills are only reported later or less exactly
 */
export const watchOomKills = (
  memory: MemoryOfContainer,
  subscribe: (onEvent: () => void) => () => void,
  onError: (error: unknown) => void,
): OomWatch => {
  let count = 0;
  let listener = (_: number): void => {};
  let readTimer: NodeJS.Timeout | undefined;
  let survivalTimer: NodeJS.Timeout | undefined;
  let unsubscribe: (() => void) | undefined;

  const read = (): void => {
    const kills = memory.kills();
    if (kills <= count) return;
    count = kills;
    listener(count);
  };
  const awaitSurvival = (): void => {
    const outlived = count;
    survivalTimer ??= setTimeout(() => {
      survivalTimer = undefined;
      try {
        noteSurvived(memory, outlived);
      } catch (error) {
        onError(error);
      }
      // The kill can follow its notification late, for example if the kernel writes to a slow console first.
      read();
      if (count > outlived) awaitSurvival();
    }, SURVIVAL_MS).unref();
  };
  const onEvent = (): void => {
    readTimer ??= setTimeout(() => {
      readTimer = undefined;
      read();
      awaitSurvival();
    }, READ_DELAY_MS).unref();
  };

  try {
    unsubscribe = subscribe(onEvent);
  } catch (error) {
    onError(error);
  }
  // Processes may have been killed while no agent was running.
  read();
  if (count > 0) awaitSurvival();
  return {
    listen(given) {
      listener = given;
      if (count > 0) listener(count);
    },
    close() {
      unsubscribe?.();
      unsubscribe = undefined;
      clearTimeout(readTimer);
      clearTimeout(survivalTimer);
      read();
    },
  };
};

/** @param exit undefined if the exit code of the container is unknown */
export const ranOutOfMemory = (
  { bundle, kills }: MemoryOfContainer,
  exit: { readonly code: number; readonly at: number } | undefined,
): boolean => {
  const notedAt = statSync(survivedPath(bundle), { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const mayBeSameKill = exit?.code === KILLED && exit.at - notedAt < SLOWEST_KILL_MS;
  return kills() > (mayBeSameKill ? 0 : survivedKills(bundle));
};
