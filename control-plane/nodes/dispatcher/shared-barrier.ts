// Each new session needs a read barrier, which is a round of messages to the other managers or to etcd. While connections are
// queued, they share one.
import type { Clock } from "#base/clock.ts";

const COLLECT_MS = 50;

/**
 * Returns a function like `barrier`. The barrier that a call waits for never begins before that call.
 * @param queuedSince since when the oldest connection has been waiting
 */
export const shareBarriers = (
  clock: Clock,
  barrier: () => Promise<void>,
  queuedSince?: () => number | undefined,
): (() => Promise<void>) => {
  let next: Promise<void> | undefined;
  const collect = (): Promise<void> =>
    new Promise((resolve) => {
      clock.after(COLLECT_MS, () => {
        next = undefined;
        resolve(barrier());
      });
    });
  return () => {
    const since = queuedSince?.();
    if (since !== undefined && clock.monotonic() - since > COLLECT_MS) next ??= collect();
    return next ?? barrier();
  };
};
