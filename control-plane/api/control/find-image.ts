// Lets Docker's clients use the images that services would use, on whichever node they are.
import type { Prefetch } from "#control-plane/nodes/dispatcher/prefetch.ts";
import { buildOn, isLoaded, pinImage } from "#control-plane/operations/images.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { FindImageRequest, FindImageResponse } from "#proto/gen/control.ts";
import { PullPolicy } from "#proto/gen/types.ts";
import { isLocalImage } from "#proto/model/image.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** Throws TswarmError: not_found, conflict (the nodes have several builds). */
export const findImage = async (
  state: ReadTx,
  prefetch: Pick<Prefetch, "fetch">,
  { image, copy }: FindImageRequest,
  { peer, signal }: Pick<RpcContext, "peer" | "signal">,
): Promise<FindImageResponse> => {
  const nodeId = peer?.nodeId ?? "";
  const digest = buildOn(state, image, nodeId) ?? pinImage(state, image, "image");
  const found = { digest, isLoaded: isLocalImage(image) || isLoaded(state, image) };
  if (copy) await prefetch.fetch(nodeId, { image, imageDigest: digest, pullPolicy: PullPolicy.PULL_NEVER }, signal);
  return found;
};
