// Measures this member's disk: how long the last syncs of the log took.
import { createHistogram, type HistogramCounts } from "#base/histogram.ts";

const KEPT = 1000;

export class SyncTimes {
  #times = new Float64Array(KEPT);
  #count = 0;
  readonly #histogram = createHistogram();

  add(ms: number): void {
    this.#times[this.#count++ % KEPT] = ms;
    this.#histogram.add(ms / 1_000);
  }

  /** All syncs since the start, in seconds. */
  get histogram(): HistogramCounts {
    return this.#histogram.counts();
  }

  /** Percentiles of the last 1,000 syncs in ms; null before the first. */
  get summary(): { readonly p50: number; readonly p99: number; readonly max: number } | null {
    if (this.#count === 0) return null;
    const sorted = this.#times.slice(0, Math.min(this.#count, KEPT)).sort();
    const at = (share: number) => sorted[Math.floor((sorted.length - 1) * share)]!;
    return { p50: at(0.5), p99: at(0.99), max: at(1) };
  }
}
