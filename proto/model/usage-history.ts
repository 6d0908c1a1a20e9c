// What nodes remember of their usage, and clients can expect.

/** Nodes measure whenever their clocks show a multiple of this time. */
export const SAMPLE_INTERVAL_MS = 10_000;
export const MAX_SAMPLES = 20;
