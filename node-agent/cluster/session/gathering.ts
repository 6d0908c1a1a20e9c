// Combines requests for one action, each of which can wait for some time.
import type { Clock } from "#base/clock.ts";

export const createGathering = (clock: Pick<Clock, "after" | "monotonic">, action: () => void) => {
  let dueAt = Number.POSITIVE_INFINITY;
  let cancelTimer = (): void => {};
  const cancel = (): void => {
    cancelTimer();
    dueAt = Number.POSITIVE_INFINITY;
  };
  const run = (): void => {
    cancel();
    action();
  };
  return {
    /** Drops the requests that could wait. */
    cancel,
    /** Runs the action after at most `ms`. With 0, it runs when the present callback of the event loop has returned. */
    within(ms: number): void {
      const at = clock.monotonic() + ms;
      // A timer may be overdue, but a request without delay must not wait for it.
      if (ms > 0 ? at >= dueAt : dueAt === Number.NEGATIVE_INFINITY) return;
      cancelTimer();
      dueAt = ms > 0 ? at : Number.NEGATIVE_INFINITY;
      if (ms > 0) cancelTimer = clock.after(ms, run);
      else queueMicrotask(run);
    },
  };
};
