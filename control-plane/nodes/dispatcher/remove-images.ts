import { ask, type Opener } from "#control-plane/nodes/dispatcher/ask-node.ts";
import type { ImageRemoval } from "#proto/gen/dispatcher.ts";
import { inCalls } from "#proto/model/image.ts";

/** Lets a node remove names and images. Throws its error, or `unavailable`. */
export const removeImagesOn = async (
  broker: Opener,
  nodeId: string,
  removals: readonly ImageRemoval[],
  signal: AbortSignal,
): Promise<void> => {
  for (const items of inCalls(removals))
    await ask(broker, nodeId, { $case: "image", value: { request: { $case: "remove", value: { items } } } }, signal);
};
