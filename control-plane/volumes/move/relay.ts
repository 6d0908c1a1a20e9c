// Asks the two nodes of a move for their steps. If they can't connect to each other, the leader passes the data on.

import { interrupted, type Opener, openUntil, type Request } from "#control-plane/nodes/dispatcher/ask-node.ts";
import type { AgentStream } from "#control-plane/nodes/dispatcher/broker.ts";
import type { AgentMoveRequest, MoveFrame, VolumeStep } from "#proto/gen/dispatcher.ts";
import type { VolumeMove } from "#proto/gen/types.ts";

export const moveStep = ({ id }: VolumeMove, volume: string, step: AgentMoveRequest["step"]): Request => ({
  $case: "move",
  value: { moveId: id, volume, step },
});

async function* moveFrames({ frames }: AgentStream, { onStep }: Pass): AsyncGenerator<NonNullable<MoveFrame["frame"]>> {
  for await (const { frame } of frames)
    if (frame?.$case === "move" && frame.value.frame) yield frame.value.frame;
    else if (frame?.$case === "volumeStep") onStep(frame.value);
}

type Pass = {
  readonly isLast: boolean;
  readonly signal: AbortSignal;
  /** The address of the source. Empty: the destination does not try to connect to it. */
  readonly host: string;
  readonly onBytes: (bytes: number) => void;
  readonly onStep: (step: VolumeStep) => void;
  readonly onRelay: () => void;
};

/** Makes the destination's copy equal to the volume. Returns why some files are missing in it, or "". */
export const copyOnce = async (broker: Opener, move: VolumeMove, volume: string, pass: Pass): Promise<string> => {
  const over = new AbortController();
  const signal = AbortSignal.any([pass.signal, over.signal]);
  const passOn = async (frames: ReturnType<typeof moveFrames>, to: AgentStream): Promise<string> => {
    for await (const frame of frames) {
      if (frame.$case === "sentBytes") pass.onBytes(frame.value);
      else await to.send({ frame: { $case: "move", value: { frame } } });
      if (frame.$case === "isDirect" && !frame.value) pass.onRelay();
      if (frame.$case === "ended") return frame.value;
      if (frame.$case === "data") pass.onBytes(frame.value.length);
    }
    throw interrupted();
  };
  try {
    const sender = await openUntil(
      broker,
      move.fromNodeId,
      moveStep(move, volume, { $case: "send", value: pass.isLast }),
      signal,
    );
    const sent = moveFrames(sender, pass);
    const { value: first } = await sent.next();
    if (first?.$case !== "offer") throw interrupted();
    const receiver = await openUntil(
      broker,
      move.toNodeId,
      moveStep(move, volume, { $case: "receive", value: { ...first.value, host: pass.host } }),
      signal,
    );
    const problems = await Promise.all([passOn(sent, receiver), passOn(moveFrames(receiver, pass), sender)]);
    return problems.find((problem) => problem !== "") ?? "";
  } finally {
    over.abort();
  }
};
