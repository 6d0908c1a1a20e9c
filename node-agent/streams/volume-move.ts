// Serves one step of the move of a volume.
import { TswarmError } from "#base/errors.ts";
import type { Queue } from "#base/queue.ts";
import { MAX_WAITING_BYTES, type StreamContext } from "#node-agent/streams/stream-context.ts";
import type { Link } from "#node-agent/volumes/rsync.ts";
import type { AgentFrame, AgentMoveRequest, ClientFrame, MoveFrame } from "#proto/gen/dispatcher.ts";

/** Ends with the last frame of the other node. */
async function* dataOf(input: AsyncIterable<ClientFrame>): AsyncGenerator<Uint8Array> {
  for await (const { frame } of input) {
    if (frame?.$case !== "move" || frame.value.frame?.$case !== "data") return;
    yield frame.value.frame.value;
  }
}

export const serveMove = async (
  { step, ...moved }: AgentMoveRequest,
  { volumes: { moves } }: Pick<StreamContext, "volumes">,
  out: Queue<AgentFrame>,
  input: AsyncIterable<ClientFrame>,
  signal: AbortSignal,
): Promise<void> => {
  const push = (frame: MoveFrame["frame"]): void => out.push({ frame: { $case: "move", value: { frame } } });
  const link: Link = {
    input: dataOf(input),
    send(data) {
      push({ $case: "data", value: data });
      return out.waitForRoom(MAX_WAITING_BYTES);
    },
    signal,
  };
  if (step?.$case === "send") {
    await moves.send(moved, step.value, (at) => push({ $case: "beganAt", value: at }), link);
    push({ $case: "ended", value: "" });
  } else if (step?.$case === "receive") push({ $case: "ended", value: await moves.receive(moved, step.value, link) });
  else if (step !== undefined) {
    await moves[step.$case](moved);
    out.push({ frame: { $case: "done", value: true } });
  } else throw new TswarmError("unsupported", "this node's version does not support this");
};
