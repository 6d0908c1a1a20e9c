// Lets Docker's clients use the images that services would use, on whichever node they are.

import { attempt } from "#base/attempt.ts";
import { fieldError } from "#base/errors.ts";
import type { Prefetch } from "#control-plane/nodes/dispatcher/prefetch.ts";
import { isLoaded, pinImage } from "#control-plane/operations/images/images.ts";
import { successorOn, tagOf } from "#control-plane/operations/tags/read.ts";
import { mayFetch } from "#control-plane/operations/tags/uses.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { FindImageRequest, FindImageResponse } from "#proto/gen/control.ts";
import { type Node, PullPolicy } from "#proto/gen/types.ts";
import { isLocalImage } from "#proto/model/image.ts";
import { isManager } from "#proto/model/node.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** A worker learns nothing about the images that it may not get, not even whether they exist. */
const findForWorker = (state: ReadTx, image: string, node: Node): string => {
  const digest = attempt(() => pinImage(state, image, "image"));
  if (digest !== undefined && mayFetch(state, node, digest)) return digest;
  throw fieldError(
    "forbidden",
    "image",
    `${image} is not on this node, and a worker only gets the images of services that may run on it`,
    "Use `tsctl run --node NODE` on a manager, or load the image on this node",
  );
};

const findDigest = (state: ReadTx, image: string, node: Node | undefined): string => {
  if (node !== undefined && !isManager(node)) return findForWorker(state, image, node);
  return pinImage(state, image, "image", new Map(), { on: tagOf(state, image) && node });
};

/** Throws TswarmError: not_found, conflict (the nodes have several builds), forbidden (for workers). */
export const findImage = async (
  state: ReadTx,
  prefetch: Pick<Prefetch, "fetch">,
  { image, copy, onlyNewer }: FindImageRequest,
  { peer, signal }: Pick<RpcContext, "peer" | "signal">,
): Promise<FindImageResponse> => {
  const nodeId = peer?.nodeId ?? "";
  const node = state.get("node", nodeId);
  const successor = node && successorOn(state, image, node);
  const isNewer = successor !== undefined && mayFetch(state, node!, successor.digest);
  if (onlyNewer && !isNewer) return { digest: "", isLoaded: false };
  const digest = isNewer ? successor.digest : findDigest(state, image, node);
  const found = { digest, isLoaded: isLocalImage(image) || isLoaded(state, image), ...(isNewer && { isNewer }) };
  if (copy) await prefetch.fetch(nodeId, { image, imageDigest: digest, pullPolicy: PullPolicy.PULL_NEVER }, signal);
  return found;
};
