// Sends a request to several nodes in parallel, and merges their answers into one stream. Used by `tsctl net doctor` and
// `tsctl stats`.

import { TswarmError } from "#base/errors.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { createQueue } from "#base/queue.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { resolveNode } from "#control-plane/operations/references.ts";
import type { ReadTx, State, StateBatch } from "#control-plane/state/types.ts";
import type { AgentFrame, StreamRequest } from "#proto/gen/dispatcher.ts";

/** Backpressure: if this much data waits for the client, the manager stops reading from the nodes. */
export const MAX_WAITING_BYTES = 1 << 20;

type Answer = { readonly nodeId: string; readonly hostname: string };

export type Question<T extends Answer> = {
  /** The ids of the nodes to ask. */
  readonly nodes: readonly string[];
  /** Continue until the client ends the call, and ask nodes again when they come back. */
  readonly watch: boolean;
  /** With `watch`, also ask nodes that join the cluster later. */
  readonly withNewNodes: boolean;
  readonly requestFor: (nodeId: string) => NonNullable<StreamRequest["request"]>;
  /** Converts what a node has sent, and limits its size. Undefined: it is dropped. The caller sets the node's name. */
  readonly toAnswer: (frame: AgentFrame["frame"], nodeId: string) => T | undefined;
  /** The answer on behalf of a node that can't be reached or does not answer in time. */
  readonly toFailure: (reason: string, nodeId: string) => T | undefined;
};

/** The ids of the nodes that a client has named, or of all if it has named none. Throws `not_found`. */
export const chosenNodes = (state: ReadTx, refs: readonly string[]): string[] => {
  const nodes = refs.length > 0 ? refs.map((ref) => resolveNode(state, ref)) : [...state.all("node")];
  return [...new Set(nodes.map(({ id }) => id))];
};

/**
 * Streams the answers of the nodes as they arrive. Without `watch`, each node answers once. Throws a retryable error if
 * this manager no longer leads.
 */
export async function* askNodes<T extends Answer>(
  state: ReadTx & Pick<State, "watch">,
  broker: Pick<Broker, "follow" | "ask">,
  { nodes, watch, withNewNodes, requestFor, toAnswer, toFailure }: Question<T>,
  signal: AbortSignal,
): AsyncGenerator<T> {
  const answers = createQueue<T>(messageBytes);
  const asked = new Map<string, AbortController>();

  const ask = async (nodeId: string, controller: AbortController): Promise<void> => {
    const push = (answer: T | undefined): void => {
      const hostname = state.get("node", nodeId)?.description?.hostname ?? "";
      if (answer !== undefined) answers.push({ ...answer, nodeId, hostname });
    };
    let isLost = false;
    const onLost = ({ message }: TswarmError): void => {
      if (!isLost) push(toFailure(message, nodeId));
      isLost = true;
      if (!watch) controller.abort();
    };
    const read = watch ? broker.follow : broker.ask;
    try {
      for await (const { frame } of read(nodeId, () => requestFor(nodeId), onLost, controller.signal)) {
        isLost = false;
        push(toAnswer(frame, nodeId));
        await answers.waitForRoom(MAX_WAITING_BYTES);
      }
    } catch (thrown) {
      const error = TswarmError.from(thrown);
      if (error.retryable) answers.fail(error);
      else push(toFailure(error.message, nodeId));
    }
    asked.delete(nodeId);
    if (asked.size === 0 && !watch) answers.end();
  };
  const begin = (nodeId: string): void => {
    const controller = new AbortController();
    asked.set(nodeId, controller);
    void ask(nodeId, controller);
  };
  const onBatch = ({ events }: StateBatch): void => {
    for (const { table, action, object } of events) {
      if (table !== "node") continue;
      if (action === "create" && withNewNodes) begin(object.id);
      if (action === "remove") asked.get(object.id)?.abort();
    }
  };

  signal.addEventListener("abort", answers.end, { once: true });
  if (signal.aborted || nodes.length === 0) return;
  const stop = watch ? state.watch(onBatch) : () => {};
  try {
    for (const id of nodes) begin(id);
    yield* answers;
  } finally {
    stop();
    for (const controller of asked.values()) controller.abort();
  }
}
