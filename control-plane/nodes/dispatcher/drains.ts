// Finds out when stopping tasks get no new connections any more. The command that stops a task also removes it from the
// backends of its service. Each node confirms with `Applied` that it has removed the backend. After all nodes have
// confirmed, the task is drained and its own node is informed.
//
// A node without a session may still send connections to the task. The drain therefore waits until that node has
// applied the first view of a new session, or is lost. The agent limits the wait (TaskSpec.drain_ms).
//
// Tasks of a service that stop in the same command share one drain. There are no additional messages to the nodes.

import type { Task } from "#proto/gen/types.ts";

/** A drain waits until a node has applied the message `sequence` of its session, or `WITHOUT_SESSION`. */
type Awaited = { readonly drain: Drain; readonly sequence: number };
type Drain = { readonly tasks: readonly Task[]; readonly waiting: Set<string> };

/** The sequence for nodes without a session. It is replaced when a new session begins. */
export const WITHOUT_SESSION = Number.POSITIVE_INFINITY;
const FIRST_SEQUENCE = 1;

export type Drains = {
  /**
   * Starts to drain tasks.
   * @param holders the nodes that have these tasks as backends, with the sequence of the message that removes them (or
   * `WITHOUT_SESSION`)
   */
  begin(tasks: readonly Task[], holders: ReadonlyMap<string, number>): void;
  /** The node has applied all messages of its session up to `sequence`. */
  applied(nodeId: string, sequence: number): void;
  /** The node's session has ended. Drains wait until it has applied the first view of its next session. */
  sessionLost(nodeId: string): void;
  /** A new session began, with a complete view at sequence 1. */
  sessionOpened(nodeId: string): void;
  /** The node is down or was removed, so no drain waits for it any longer. */
  nodeLost(nodeId: string): void;
  /** Returns true if the task was drained. Its node no longer needs that information. */
  taskEnded(taskId: string): boolean;
  /** The ids of drained tasks on this node. */
  drainedOn(nodeId: string): readonly string[];
};

/**
 * @param leaves checks whether a task is still stopping
 * @param onDrained called once for each drained task that is still stopping, possibly during `begin`
 */
export const createDrains = (
  leaves: (taskId: string) => boolean,
  onDrained: (nodeId: string, taskId: string) => void,
): Drains => {
  const awaited = new Map<string, Awaited[]>();
  /** Drained task → its node. */
  const drained = new Map<string, string>();

  const settle = ({ tasks, waiting }: Drain): void => {
    if (waiting.size > 0) return;
    for (const { id, nodeId } of tasks) {
      if (!leaves(id)) continue;
      drained.set(id, nodeId);
      onDrained(nodeId, id);
    }
  };

  const release = (nodeId: string, done: (entry: Awaited) => boolean): void => {
    const entries = awaited.get(nodeId) ?? [];
    const left = entries.filter((entry) => !done(entry));
    if (left.length === 0) awaited.delete(nodeId);
    else awaited.set(nodeId, left);
    for (const entry of entries) {
      if (!done(entry)) continue;
      entry.drain.waiting.delete(nodeId);
      settle(entry.drain);
    }
  };

  const expectAt = (nodeId: string, sequence: number): void => {
    const entries = awaited.get(nodeId);
    if (entries !== undefined)
      awaited.set(
        nodeId,
        entries.map(({ drain }) => ({ drain, sequence })),
      );
  };

  return {
    begin(tasks, holders) {
      const drain: Drain = { tasks, waiting: new Set(holders.keys()) };
      for (const [nodeId, sequence] of holders) {
        const entries = awaited.get(nodeId);
        if (entries === undefined) awaited.set(nodeId, [{ drain, sequence }]);
        else entries.push({ drain, sequence });
      }
      settle(drain);
    },
    applied: (nodeId, sequence) => release(nodeId, (entry) => entry.sequence <= sequence),
    sessionLost: (nodeId) => expectAt(nodeId, WITHOUT_SESSION),
    sessionOpened: (nodeId) => expectAt(nodeId, FIRST_SEQUENCE),
    nodeLost: (nodeId) => release(nodeId, () => true),
    taskEnded: (taskId) => drained.delete(taskId),
    drainedOn: (nodeId) => [...drained].filter(([, owner]) => owner === nodeId).map(([taskId]) => taskId),
  };
};
