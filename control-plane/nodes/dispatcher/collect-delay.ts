// Changes are collected so that a busy leader handles many at once. A quiet leader would only make its client wait.
import type { Clock } from "#base/clock.ts";
import { createBudgets } from "#base/flow-control/budgets.ts";

/** Longer than a burst of changes, and much shorter than a container start. */
export const COLLECT_MS = 10;
/** On average, at most one change in this time is handled at once. */
const INTERVAL_MS = 20;
/** Enough for the start, the end and the removal of a short container. */
const BURST_MS = 3 * INTERVAL_MS;

/** Returns a function that says how long the first change of a batch waits for others, in ms. */
export const createCollectDelay = (clock: Pick<Clock, "monotonic">): (() => number) => {
  const budget = createBudgets(clock, BURST_MS);
  return () => {
    if (budget.waitMs("") > 0) return COLLECT_MS;
    budget.spend("", INTERVAL_MS);
    return 0;
  };
};
