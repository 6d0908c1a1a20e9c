// Limits how often the description of a node is written. Each change is an entry in the replicated log, which a node
// that changes its description all the time must not fill.

import type { Clock } from "#base/clock.ts";
import { createBudgets } from "#base/flow-control/budgets.ts";
import { messageBytes } from "#base/message-bytes.ts";
import type { AcceptedDescription } from "#control-plane/state/reports/node-report.ts";

/** The cost of a change: 1 s, and 16 s per MB. */
const CHANGE_MS = 1_000;
const BYTES_PER_MS = 64;
/** The cost that a node may use in advance. It allows loading several images in a row without a delay. */
const BURST_MS = 5_000;

export type DescriptionLimit = {
  /**
   * Checks whether this description may be written now. If so, it counts as written, and an older waiting one is
   * dropped.
   */
  admit(nodeId: string, accepted: AcceptedDescription): boolean;
  /**
   * Writes the description now or, unless a newer one arrives, later. Resolves when the node may send the next message.
   */
  offer(nodeId: string, accepted: AcceptedDescription): Promise<void>;
  /** Must be called when a node is removed. */
  forget(nodeId: string): void;
};

export const createDescriptionLimit = (
  clock: Clock,
  write: (nodeId: string, accepted: AcceptedDescription) => Promise<unknown>,
): DescriptionLimit => {
  const budgets = createBudgets(clock, BURST_MS);
  const waiting = new Map<string, AcceptedDescription>();

  const admit: DescriptionLimit["admit"] = (nodeId, accepted) => {
    if (budgets.waitMs(nodeId) > 0) return false;
    budgets.spend(nodeId, CHANGE_MS + messageBytes(accepted) / BYTES_PER_MS);
    waiting.delete(nodeId);
    return true;
  };

  const offer: DescriptionLimit["offer"] = async (nodeId, accepted) => {
    const hasTimer = waiting.has(nodeId);
    if (admit(nodeId, accepted)) {
      await write(nodeId, accepted);
      return;
    }
    waiting.set(nodeId, accepted);
    if (hasTimer) return;
    clock.after(budgets.waitMs(nodeId), () => {
      const newest = waiting.get(nodeId);
      waiting.delete(nodeId);
      if (newest !== undefined) void offer(nodeId, newest);
    });
  };

  return {
    admit,
    offer,
    forget: (nodeId) => void waiting.delete(nodeId),
  };
};
