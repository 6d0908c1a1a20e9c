import type { Clock } from "#base/clock.ts";

/** Keeps track of the longest of several waits. */
export type Waits = {
  /** Counts as a wait until `work` has settled. Returns its result. */
  during<T>(work: Promise<T>): Promise<T>;
  /** When the oldest of the current waits began, by the monotonic clock. */
  since(): number | undefined;
};

export const createWaits = (clock: Clock): Waits => {
  /** Oldest first. */
  const waits = new Set<{ readonly since: number }>();
  return {
    during(work) {
      const wait = { since: clock.monotonic() };
      waits.add(wait);
      const end = (): void => void waits.delete(wait);
      work.then(end, end);
      return work;
    },
    since: () => waits.values().next().value?.since,
  };
};

/** The earlier one of two times, either of which may be missing. */
export const earliest = (a: number | undefined, b: number | undefined): number | undefined =>
  a === undefined ? b : Math.min(a, b ?? a);
