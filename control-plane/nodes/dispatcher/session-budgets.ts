// Limits how much work a node causes with its sessions: a compromised one must not keep the leader busy, or fill the log with
// statuses of its tasks. If it sends too much, its messages are read later. Each of them still counts as a heartbeat.

import type { Clock } from "#base/clock.ts";
import { createBudgets } from "#base/flow-control/budgets.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { sleepWith } from "#base/sleep.ts";
import type { SessionStart } from "#proto/gen/dispatcher.ts";
import type { NodeDescription } from "#proto/gen/types.ts";

/** Many tasks may change at once, and an agent may have to restart several times. */
const BURST_MS = 10_000;
const SESSION_MS = 200;
const MESSAGE_MS = 0.5;
/** The cost of a status, even if it is not for a task of the node. */
const STATUS_MS = 0.05;
/** With 2 s per MB, a node can send several times as much as it needs to start containers as fast as it can. */
const STATUS_BYTES_PER_MS = 512;
/** Descriptions are only checked here. How often they are written has a limit of its own (`description-limit.ts`). */
const DESCRIPTION_BYTES_PER_MS = 4_096;

export type SessionBudgets = {
  /** Resolves when the node may begin a session. Rejects when `signal` is aborted. */
  begin(nodeId: string, start: SessionStart, signal: AbortSignal): Promise<void>;
  /** Counts the statuses of a message, and the bytes of those that are written. */
  reported(nodeId: string, statuses: number, bytes: number): void;
  described(nodeId: string, description: NodeDescription): void;
  /** Resolves when the node's next message may be read. Undefined if that is now. */
  next(nodeId: string): Promise<void> | undefined;
};

export const createSessionBudgets = (clock: Clock): SessionBudgets => {
  const [sessions, messages] = [createBudgets(clock, BURST_MS), createBudgets(clock, BURST_MS)];
  const sleep = sleepWith(clock);
  const costOf = (description: NodeDescription | undefined): number =>
    messageBytes(description) / DESCRIPTION_BYTES_PER_MS;
  return {
    async begin(nodeId, { description, statuses }, signal) {
      const waitMs = sessions.waitMs(nodeId);
      sessions.spend(nodeId, SESSION_MS + statuses.length * STATUS_MS + costOf(description));
      if (waitMs > 0) await sleep(waitMs, signal);
      signal.throwIfAborted();
    },
    reported: (nodeId, statuses, bytes) => messages.spend(nodeId, statuses * STATUS_MS + bytes / STATUS_BYTES_PER_MS),
    described: (nodeId, description) => messages.spend(nodeId, costOf(description)),
    next(nodeId) {
      messages.spend(nodeId, MESSAGE_MS);
      const waitMs = messages.waitMs(nodeId);
      return waitMs > 0 ? sleep(waitMs) : undefined;
    },
  };
};
