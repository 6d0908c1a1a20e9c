// Serves one step of the move of a volume.
import { pipeline } from "node:stream";
import { TswarmError } from "#base/errors.ts";
import type { Queue } from "#base/queue.ts";
import { MAX_WAITING_BYTES, type StreamContext } from "#node-agent/api/streams/stream-context.ts";
import { connectToNode, listenForNode } from "#node-agent/storage/volumes/direct-link.ts";
import type { Link } from "#node-agent/storage/volumes/rsync.ts";
import type { AgentFrame, AgentMoveRequest, ClientFrame, MoveFrame, VolumeStep } from "#proto/gen/dispatcher.ts";

const PROGRESS_MS = 500;

type Frame = MoveFrame["frame"];

const moveFrameOf = (step: IteratorResult<ClientFrame>): Frame =>
  !step.done && step.value.frame?.$case === "move" ? step.value.frame.value.frame : undefined;

/** Ends with the last frame of the other node. */
async function* dataOf(frames: AsyncIterator<ClientFrame>): AsyncGenerator<Uint8Array> {
  for (let frame = moveFrameOf(await frames.next()); frame?.$case === "data"; frame = moveFrameOf(await frames.next()))
    yield frame.value;
}

/** The leader does not see the data of a direct link. */
const withProgress = (link: Link, push: (frame: Frame) => void): Link => {
  let [bytes, reportedAt] = [0, performance.now()];
  const report = (): void => {
    push({ $case: "sentBytes", value: bytes });
    [bytes, reportedAt] = [0, performance.now()];
  };
  return {
    ...link,
    send(data) {
      bytes += data.length;
      if (performance.now() - reportedAt >= PROGRESS_MS) report();
      return link.send(data);
    },
    end() {
      report();
      link.end?.();
    },
  };
};

export const serveMove = async (
  { step, ...moved }: AgentMoveRequest,
  { volumes: { moves } }: Pick<StreamContext, "volumes">,
  out: Queue<AgentFrame>,
  input: AsyncIterable<ClientFrame>,
  signal: AbortSignal,
): Promise<void> => {
  const push = (frame: Frame): void => out.push({ frame: { $case: "move", value: { frame } } });
  const frames = input[Symbol.asyncIterator]();
  const relayed: Link = {
    pipeTo: (output) => pipeline(dataOf(frames), output, () => {}),
    send(data) {
      push({ $case: "data", value: Buffer.from(data) });
      return out.waitForRoom(MAX_WAITING_BYTES);
    },
    signal,
  };
  if (step?.$case === "send") {
    await moves.send(
      moved,
      step.value,
      async (pass) => {
        using listener = await listenForNode(signal);
        push({ $case: "offer", value: { ...listener.offer, ...pass, host: "" } });
        const answer = moveFrameOf(await frames.next());
        return answer?.$case === "isDirect" && answer.value ? withProgress(await listener.accept(), push) : relayed;
      },
      signal,
    );
    push({ $case: "ended", value: "" });
  } else if (step?.$case === "receive") {
    const direct = step.value.host === "" ? undefined : await connectToNode(step.value, signal);
    push({ $case: "isDirect", value: direct !== undefined });
    const onStep = (value: VolumeStep): void => out.push({ frame: { $case: "volumeStep", value } });
    push({ $case: "ended", value: await moves.receive(moved, step.value, direct ?? relayed, onStep) });
  } else if (step !== undefined) {
    await moves[step.$case](moved);
    out.push({ frame: { $case: "done", value: true } });
  } else throw new TswarmError("unsupported", "this node's version does not support this");
};
