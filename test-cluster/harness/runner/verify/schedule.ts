// Decides which long tests run side by side. Pure.
import type { LongTest } from "#test-cluster/harness/runner/verify/long-tests.ts";

export type Machine = {
  readonly cores: number;
  /** How many cores were idle in the last seconds, if no test has started meanwhile. */
  readonly idleCores?: number | undefined;
};

/** Tests that wait may all wake up at the same moment. */
const MAX_TESTS_PER_CORE = 3.5;
const ROUNDING_ERROR = 1e-9;

const fitsBeside = (running: readonly LongTest[], test: LongTest, { cores, idleCores = 0 }: Machine): boolean => {
  if (running.length === 0) return true;
  if (running.length + 1 > MAX_TESTS_PER_CORE * cores) return false;
  const spareCores = Math.max(...[test, ...running].map(({ spareCores }) => spareCores));
  const unclaimedCores = running.reduce((left, other) => left - other.cores, cores);
  // The estimates may be too high, so cores that are seen to be idle count too.
  return test.cores + spareCores <= Math.max(unclaimedCores, idleCores) + ROUNDING_ERROR;
};

/** The test that may start now. A test only overtakes those that wait for a lock, so that large ones get their turn. */
export const nextToStart = (
  waiting: readonly LongTest[],
  running: readonly LongTest[],
  machine: Machine,
): LongTest | undefined => {
  const next = waiting.find(({ lock }) => lock === undefined || running.every((other) => other.lock !== lock));
  return next !== undefined && fitsBeside(running, next, machine) ? next : undefined;
};

/** Tests that need the same calm stay together. Among them the longest start first, so that the run ends with short ones. */
export const inPackingOrder = (tests: readonly LongTest[]): LongTest[] =>
  tests.toSorted((a, b) => b.spareCores - a.spareCores || b.minutes - a.minutes);

/** How long these tests take in this order, if their estimates are right. */
export const totalMinutes = (tests: readonly LongTest[], cores: number): number => {
  let now = 0;
  const waiting = new Set(tests);
  const ends = new Map<LongTest, number>();
  while (waiting.size + ends.size > 0) {
    const next = nextToStart([...waiting], [...ends.keys()], { cores });
    if (next === undefined) {
      now = Math.min(...ends.values());
      for (const [test, end] of ends) if (end === now) ends.delete(test);
    } else {
      waiting.delete(next);
      ends.set(next, now + next.minutes);
    }
  }
  return now;
};
