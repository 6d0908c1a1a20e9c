// Marks silent nodes as down. If a zone fails together with the leader, the next leader misses all of its nodes at the same
// moment. Applying that changes the views for each of their tasks, so it is done in portions.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { type Operation, writeAll } from "#control-plane/nodes/dispatcher/write-all.ts";
import { type Surveyed, setSilence } from "#control-plane/operations/nodes/nodes.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";

/** A command ends with the node that reaches this number of tasks. They take some 20 ms. */
const MOST_TASKS = 1_000;
/** A node counts as this many tasks too. */
const TASKS_PER_NODE = 10;
const RETRY_MS = 1_000;

type Verdict = { readonly found: Surveyed | undefined; readonly message: string | undefined };

export type SilentNodes = {
  /** The arguments are those of `setSilence`. */
  add(nodeId: string, found: Surveyed | undefined, message?: string): void;
  /** The node has a session again. It is not marked if it is still waiting for its turn. */
  delete(nodeId: string): void;
  /** This manager no longer leads. */
  clear(): void;
};

export const createSilentNodes = (replicated: ReplicatedState, clock: Clock, logger: Logger): SilentNodes => {
  /** A verdict stays here until it is written. */
  const waiting = new Map<string, Verdict>();
  let isWriting = false;

  const nextPortion = (): [string, Verdict][] => {
    const portion: [string, Verdict][] = [];
    let tasks = 0;
    for (const [nodeId, verdict] of waiting) {
      if (tasks >= MOST_TASKS) break;
      tasks += TASKS_PER_NODE + replicated.state.tasksOfNode(nodeId).length;
      portion.push([nodeId, verdict]);
    }
    return portion;
  };

  const writePortion = async (): Promise<void> => {
    const warn = (error: unknown): void => logger.warn("failed to write node state", { error });
    const portion = nextPortion();
    const operations = portion.map(
      ([nodeId, { found, message }]): Operation =>
        (tx, ctx) =>
          setSilence(tx, ctx, nodeId, found, message),
    );
    const failed = await writeAll(replicated.write, operations).catch((error) => void warn(error));
    failed?.forEach(warn);
    for (const [nodeId, verdict] of failed ? portion : []) if (waiting.get(nodeId) === verdict) waiting.delete(nodeId);
    isWriting = false;
    if (waiting.size > 0) schedule(failed ? 0 : RETRY_MS);
  };

  const schedule = (delayMs = 0): void => {
    if (!isWriting) clock.after(delayMs, () => void writePortion());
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
