// Requests of the leader's components to single nodes, which end with the component's work.

import { TswarmError } from "#base/errors.ts";
import type { AgentStream, Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import type { StreamRequest } from "#proto/gen/dispatcher.ts";

export type Opener = Pick<Broker, "open">;
export type Request = NonNullable<StreamRequest["request"]>;

export const interrupted = (): TswarmError => new TswarmError("unavailable", "the connection to a node was lost");

/** The stream is closed when `signal` is aborted. */
export const openUntil = async (
  broker: Opener,
  nodeId: string,
  request: Request,
  signal: AbortSignal,
): Promise<AgentStream> => {
  signal.throwIfAborted();
  const stream = await broker.open(nodeId, request);
  if (signal.aborted) stream.close();
  signal.addEventListener("abort", () => stream.close(), { once: true });
  return stream;
};

/** Resolves when the node has answered. Throws its error, or `unavailable`. */
export const ask = async (broker: Opener, nodeId: string, request: Request, signal: AbortSignal): Promise<void> => {
  const over = new AbortController();
  try {
    const { frames } = await openUntil(broker, nodeId, request, AbortSignal.any([signal, over.signal]));
    // This request is answered by the end of the stream.
    let hasAnswered = request.$case === "describe";
    for await (const _ of frames) hasAnswered = true;
    if (!hasAnswered || signal.aborted) throw interrupted();
  } finally {
    over.abort();
  }
};

/** Another attempt will probably succeed, because a node or a task was only restarted. */
export const isPassing = ({ retryable, code }: TswarmError): boolean =>
  retryable || code === "unavailable" || code === "unknown_outcome";
