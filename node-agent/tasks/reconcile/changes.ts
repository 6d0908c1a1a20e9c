// Wakes the loop of a task when something has changed.
import type { Clock } from "#base/clock.ts";

export type Changes = {
  /** Reports a change and wakes the loop. */
  notify(): void;
  /** Forgets earlier changes. Call this before looking at the task's state. */
  clear(): void;
  /**
   * Resolves at the next change or after `ms`. Resolves immediately after `end`, or if there was a change since
   * `clear`.
   */
  wait(ms?: number): Promise<void>;
  /** Ends the loop, and the wait in which it may be. */
  end(): void;
  readonly hasEnded: () => boolean;
};

export const createChanges = (clock: Clock): Changes => {
  let hasChanged = false;
  let hasEnded = false;
  let wake = (): void => {};
  return {
    notify() {
      hasChanged = true;
      wake();
    },
    clear() {
      hasChanged = false;
    },
    async wait(ms) {
      if (hasChanged || hasEnded) return;
      await new Promise<void>((resolve) => {
        const cancel = ms === undefined ? () => {} : clock.after(ms, resolve);
        wake = () => {
          cancel();
          resolve();
        };
      });
      wake = () => {};
    },
    end() {
      hasEnded = true;
      wake();
    },
    hasEnded: () => hasEnded,
  };
};
