// Marks silent nodes as down. If a zone fails together with the leader, the next leader misses all of its nodes at the same
// moment. Applying that changes the views for each of their tasks, so it is done in portions.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { type Operation, writeAll } from "#control-plane/dispatcher/write-all.ts";
import { type Surveyed, setSilence } from "#control-plane/operations/nodes.ts";
import type { ReplicatedState } from "#control-plane/replicated/replicated-state.ts";

/** A command ends with the node that reaches this number of tasks. They take some 20 ms. */
const MOST_TASKS = 1_000;
/** A node counts as this many tasks too. */
const TASKS_PER_NODE = 10;

export type SilentNodes = {
  /** The arguments are those of `setSilence`. */
  add(nodeId: string, found: Surveyed | undefined, message?: string): void;
  /** The node has a session again. It is not marked if it is still waiting for its turn. */
  delete(nodeId: string): void;
  /** This manager no longer leads. */
  clear(): void;
};

export const createSilentNodes = (replicated: ReplicatedState, clock: Clock, logger: Logger): SilentNodes => {
  const waiting = new Map<string, { readonly found: Surveyed | undefined; readonly message: string | undefined }>();
  let isWriting = false;

  const nextPortion = (): Operation[] => {
    const operations: Operation[] = [];
    let tasks = 0;
    for (const [nodeId, { found, message }] of waiting) {
      if (tasks >= MOST_TASKS) break;
      tasks += TASKS_PER_NODE + replicated.state.tasksOfNode(nodeId).length;
      waiting.delete(nodeId);
      operations.push((tx, ctx) => setSilence(tx, ctx, nodeId, found, message));
    }
    return operations;
  };

  const writePortion = async (): Promise<void> => {
    const warn = (error: unknown): void => logger.warn("failed to write node state", { error });
    await writeAll(replicated.write, nextPortion()).then((failed) => failed.forEach(warn), warn);
    isWriting = false;
    if (waiting.size > 0) schedule();
  };

  const schedule = (): void => {
    if (!isWriting) clock.after(0, () => void writePortion());
    isWriting = true;
  };

  return {
    add(nodeId, found, message) {
      waiting.set(nodeId, { found, message: waiting.get(nodeId)?.message ?? message });
      schedule();
    },
    delete: (nodeId) => void waiting.delete(nodeId),
    clear: () => waiting.clear(),
  };
};
