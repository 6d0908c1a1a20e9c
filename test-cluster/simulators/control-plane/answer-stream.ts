// Opens the stream with which the agent of a simulated host answers a request of the leader.
import type { Client } from "@grpc/grpc-js";
import { createQueue } from "#base/queue.ts";
import { type AgentFrame, DispatcherDefinition, type StreamRequest } from "#proto/gen/dispatcher.ts";
import { createClient } from "#proto/rpc/client.ts";
import { toErrorDetail } from "#proto/rpc/error-detail.ts";

export type Send = (frame: NonNullable<AgentFrame["frame"]>) => void;

export const answerStream = async (
  stream: StreamRequest,
  channel: Client,
  answer: (send: Send, over: AbortSignal, mayProceed: Promise<boolean>) => Promise<void>,
): Promise<void> => {
  const out = createQueue<AgentFrame>();
  const over = new AbortController();
  const send: Send = (frame) => out.push({ frame });
  send({ $case: "streamId", value: stream.streamId });
  const input = createClient(DispatcherDefinition, channel).serve(out);
  const proceed = Promise.withResolvers<boolean>();
  const reading = (async () => {
    for await (const { frame } of input) if (frame?.$case === "proceed") proceed.resolve(true);
  })()
    .catch(() => {})
    .finally(() => {
      over.abort();
      proceed.resolve(false);
    });
  await answer(send, over.signal, proceed.promise).catch((error) =>
    send({ $case: "error", value: toErrorDetail(error) }),
  );
  out.end();
  await reading;
};
