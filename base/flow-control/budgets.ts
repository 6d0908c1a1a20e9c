// Limits how much work each of many parties can cause, such as writes of one node. Every use costs some time, and a party
// can use up to `burstMs` in advance: a token bucket, measured in milliseconds.
import type { Clock } from "#base/clock.ts";

export type Budgets = {
  /** After how many milliseconds the party may go on: 0 while it has a budget left. */
  waitMs(party: string): number;
  spend(party: string, costMs: number): void;
};

export const createBudgets = (clock: Pick<Clock, "monotonic">, burstMs: number): Budgets => {
  /** The time until which the cost of a party is paid off, in the order of their last use. */
  const usedUntil = new Map<string, number>();
  const debtMs = (party: string): number => Math.max((usedUntil.get(party) ?? 0) - clock.monotonic(), 0);
  return {
    waitMs: (party) => Math.max(Math.ceil(debtMs(party) - burstMs), 0),
    spend(party, costMs) {
      const until = clock.monotonic() + debtMs(party) + costMs;
      usedUntil.delete(party);
      usedUntil.set(party, until);
      // Nobody says when a party is gone, such as a node that was removed.
      for (const other of usedUntil.keys()) {
        if (debtMs(other) > 0) break;
        usedUntil.delete(other);
      }
    },
  };
};
