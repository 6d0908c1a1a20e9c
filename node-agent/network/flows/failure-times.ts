// Remembers when failures were first seen. Those who ask for flows often look for only two seconds.
import { BoundedMap } from "#base/bounded-map.ts";

/** For its metrics, the leader looks about once a minute. */
const SAME_FAILURE_MS = 180_000;
/** Containers choose the names and ports, so their number needs a limit. */
const MAX_FAILURES = 2_000;

/** Records a failure, and returns how long ago it was first seen, in ms. */
export type FailureTimes = (key: string) => number;

/** @param sameMs a failure that returns within this time is the same one */
export const createFailureTimes = (monotonic: () => number, sameMs = SAME_FAILURE_MS): FailureTimes => {
  const known = new BoundedMap<string, { readonly firstAt: number; readonly lastAt: number }>(MAX_FAILURES);
  return (key) => {
    const now = monotonic();
    const before = known.get(key);
    const firstAt = before !== undefined && now - before.lastAt < sameMs ? before.firstAt : now;
    known.set(key, { firstAt, lastAt: now });
    return Math.round(now - firstAt);
  };
};
