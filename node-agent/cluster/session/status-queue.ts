// The task statuses that no leader has acknowledged yet. Only the newest status of each task is kept, across sessions.
// Sequence numbers increase as long as the agent runs.
import { messageBytes } from "#base/message-bytes.ts";
import type { AgentMessage, TaskStatusUpdate } from "#proto/gen/dispatcher.ts";

/**
 * The maximum size of a message, which the leader writes to the replicated log as one entry. Further statuses are sent
 * after its acknowledgement.
 */
const MAX_BYTES = 1 << 20;

export type StatusQueue = {
  /** @param onStored called when the leader has stored this status, or a newer one of the task */
  add(update: TaskStatusUpdate, onStored?: () => void): void;
  /**
   * Starts a session with the statuses of `all` tasks. Returns those that fit into the first message, and adds the
   * others to the queue.
   */
  begin(all: readonly TaskStatusUpdate[]): TaskStatusUpdate[];
  /** The leader has stored the statuses of the first message. */
  begun(): void;
  /** Returns the next message. Undefined if there is nothing to send, or if an acknowledgement must arrive first. */
  next(): AgentMessage | undefined;
  /** Returns true if more statuses were waiting for this acknowledgement. */
  acknowledge(sequence: number): boolean;
};

/** Returns the first updates that fit into one message, but at least one. */
const firstStatuses = (updates: readonly TaskStatusUpdate[]): TaskStatusUpdate[] => {
  let bytes = 0;
  const end = updates.findIndex((update, i) => (bytes += messageBytes(update)) > MAX_BYTES && i > 0);
  return end < 0 ? [...updates] : updates.slice(0, end);
};

export const createStatusQueue = (): StatusQueue => {
  /** By task id, in the order of the sequence numbers. */
  const unacknowledged = new Map<string, { readonly sequence: number; readonly update: TaskStatusUpdate }>();
  let sequence = 0;
  /** The last sequence number that was sent in this session. */
  let sent = 0;
  /** Not all statuses fitted into the last message. */
  let isFull = false;

  /** By task id. */
  const callbacks = new Map<string, () => void>();

  const add: StatusQueue["add"] = (update, onStored) => {
    if (onStored) callbacks.set(update.taskId, onStored);
    unacknowledged.delete(update.taskId);
    unacknowledged.set(update.taskId, { sequence: ++sequence, update });
  };
  const forgetUpTo = (last: number): void => {
    for (const [id, entry] of unacknowledged) {
      if (entry.sequence > last) continue;
      unacknowledged.delete(id);
      callbacks.get(id)?.();
      callbacks.delete(id);
    }
  };

  return {
    add,
    begin(all) {
      const first = firstStatuses(all);
      sent = sequence;
      isFull = false;
      for (const update of all.slice(first.length)) add(update);
      return first;
    },
    begun: () => forgetUpTo(sent),
    next() {
      if (isFull) return undefined;
      const unsent = [...unacknowledged.values()].filter((entry) => entry.sequence > sent);
      const updates = firstStatuses(unsent.map((entry) => entry.update));
      if (updates.length === 0) return undefined;
      sent = unsent[updates.length - 1]!.sequence;
      isFull = updates.length < unsent.length;
      return { message: { $case: "statuses", value: { sequence: sent, updates } } };
    },
    acknowledge(acknowledged) {
      forgetUpTo(acknowledged);
      const hasWaited = isFull && acknowledged === sent;
      if (hasWaited) isFull = false;
      return hasWaited;
    },
  };
};
