// Counts how often values fall into ranges, as a Prometheus histogram.

export type HistogramCounts = {
  /** The upper limits of the ranges, in ascending order. The last range has no limit. */
  readonly limits: readonly number[];
  /** The number of values in each range. One more than `limits`. */
  readonly counts: readonly number[];
  readonly sum: number;
};

export type Histogram = {
  add(value: number, times?: number): void;
  /** The counts since the start. They change with further values. */
  readonly counts: () => HistogramCounts;
};

/** From a millisecond to ten seconds, for durations in seconds. */
export const DURATION_LIMITS = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10];

export const createHistogram = (limits: readonly number[] = DURATION_LIMITS): Histogram => {
  const counts = new Array<number>(limits.length + 1).fill(0);
  let sum = 0;
  return {
    add(value, times = 1) {
      const range = limits.findIndex((limit) => value <= limit);
      counts[range < 0 ? limits.length : range]! += times;
      sum += value * times;
    },
    counts: () => ({ limits, counts, sum }),
  };
};
