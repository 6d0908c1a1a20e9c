// Limits how many operations run at the same time, and chooses the next one fairly.
import type { Clock } from "#base/clock.ts";

const LATE_MS = 10_000;

export type FairLimiter = {
  /**
   * Runs `work` when fewer operations than the limit are running. Waiting groups take turns, so that a large one does
   * not delay the others.
   */
  run<T>(group: string, work: () => Promise<T>): Promise<T>;
  /** Like `run`, but before all operations that wait there. */
  runFirst<T>(work: () => Promise<T>): Promise<T>;
  /** The number of operations that wait or run, without those that are late. */
  readonly pending: () => number;
};

/**
 * @param lateMs after this time an operation no longer counts. It may hang for minutes, for example because the server
 * of a network mount is down, and the others must not wait for it
 */
export const createFairLimiter = (limit: number, clock: Pick<Clock, "after">, lateMs = LATE_MS): FairLimiter => {
  let free = limit;
  let waitingCount = 0;
  const urgent: (() => void)[] = [];
  /** The waiting operations of each group. The next group comes first. */
  const groups = new Map<string, { readonly starts: (() => void)[]; begun: number }>();

  const nextOfGroups = (): (() => void) | undefined => {
    for (const [group, waiting] of groups) {
      const next = waiting.starts[waiting.begun++];
      // Removing each one at once would take quadratic time.
      if (waiting.begun * 2 > waiting.starts.length) {
        waiting.starts.splice(0, waiting.begun);
        waiting.begun = 0;
      }
      groups.delete(group);
      if (waiting.starts.length > 0) groups.set(group, waiting);
      return next;
    }
    return undefined;
  };

  const enqueue = (group: string, start: () => void): void => {
    const waiting = groups.get(group);
    if (waiting === undefined) groups.set(group, { starts: [start], begun: 0 });
    else waiting.starts.push(start);
  };

  const runWhenFree = async <T>(wait: (start: () => void) => void, work: () => Promise<T>): Promise<T> => {
    if (free === 0) {
      waitingCount++;
      await new Promise<void>(wait);
      waitingCount--;
    } else free--;
    let counts = true;
    const end = () => {
      if (!counts) return;
      counts = false;
      const next = urgent.shift() ?? nextOfGroups();
      if (next) next();
      else free++;
    };
    const cancel = clock.after(lateMs, end);
    try {
      return await work();
    } finally {
      cancel();
      end();
    }
  };

  return {
    run: (group, work) => runWhenFree((start) => enqueue(group, start), work),
    runFirst: (work) => runWhenFree((start) => urgent.push(start), work),
    pending: () => waitingCount + limit - free,
  };
};
