// Passes images from one node to another that needs it for a task. Agents accept no connections, so the leader requests
// the image over the sender's session. The receiver checks the digests.

import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import type { Prefetch } from "#control-plane/nodes/dispatcher/prefetch.ts";
import { successorOn } from "#control-plane/operations/tags/read.ts";
import { mayFetch } from "#control-plane/operations/tags/uses.ts";
import { imagesOn } from "#control-plane/state/node-images.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { FetchImageRequest, ImagePiece } from "#proto/gen/dispatcher.ts";
import type { ContainerSpec, Node, NodeImage } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { usedImages } from "#proto/model/used-images.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** The leader has other things to do. Further nodes wait, or pull the image from its registry. */
const MAX_TRANSFERS = 3;
/** A transfer ends if no data arrives for this time, or if the receiver does not read. Otherwise others would wait. */
const STILL_MS = 30_000;

const usesDigest = (container: ContainerSpec | undefined, digest: string): boolean =>
  container !== undefined && usedImages(container).some(({ imageDigest }) => imageDigest === digest);

/** Gives each node one place at a time, so that a single node can't keep all of them. */
const createPlaces = () => {
  const holders = new Set<string>();
  const waiting = new Set<{ readonly nodeId: string; readonly start: () => void }>();
  const areTaken = (): boolean => holders.size >= MAX_TRANSFERS;
  const isFree = (nodeId: string): boolean => !areTaken() && !holders.has(nodeId);

  return {
    areTaken,
    /** Waits for a place, and returns a function that gives it back. Rejects when `signal` aborts. */
    async take(nodeId: string, signal: AbortSignal): Promise<() => void> {
      signal.throwIfAborted();
      if (isFree(nodeId)) holders.add(nodeId);
      else
        await new Promise<void>((resolve, reject) => {
          const waiter = { nodeId, start: resolve };
          waiting.add(waiter);
          signal.addEventListener("abort", () => waiting.delete(waiter) && reject(signal.reason), { once: true });
        });
      let isHeld = true;
      return () => {
        if (!isHeld) return;
        isHeld = false;
        holders.delete(nodeId);
        for (const waiter of waiting)
          if (isFree(waiter.nodeId)) {
            waiting.delete(waiter);
            holders.add(waiter.nodeId);
            waiter.start();
          }
      };
    },
  };
};

/** Returns the handler of Dispatcher.FetchImage. */
export const createImageRelay = (
  state: ReadTx,
  broker: Pick<Broker, "open">,
  clock: Pick<Clock, "after">,
  prefetch?: Pick<Prefetch, "isRequested">,
) => {
  const places = createPlaces();
  let started = 0;
  const imageOn = (node: Node, digest: string): NodeImage | undefined => imagesOn(state, node, digest)[0];

  /**
   * The nodes with the image. Each call begins with another one, to share the load, and because a node may send data
   * that the receiver rejects.
   */
  const sendersOf = (digest: string, receiver: Node | undefined): Node[] => {
    const nodes = [...state.all("node")].filter(
      (node) =>
        node.id !== receiver?.id &&
        isReady(node) &&
        node.description?.arch === receiver?.description?.arch &&
        imageOn(node, digest) !== undefined,
    );
    const first = started++ % Math.max(nodes.length, 1);
    return [...nodes.slice(first), ...nodes.slice(0, first)];
  };

  const openSender = async (senders: readonly Node[], request: FetchImageRequest) => {
    let problem = new TswarmError("not_found", "no other node has the image");
    for (const node of senders)
      try {
        const stream = await broker.open(node.id, {
          $case: "image",
          value: { request: { $case: "send", value: request } },
        });
        return { stream, sender: nodeName(node) };
      } catch (error) {
        problem = TswarmError.from(error);
      }
    throw problem;
  };

  return async function* fetchImage(request: FetchImageRequest, { peer, signal }: Pick<RpcContext, "peer" | "signal">) {
    const { digest } = request;
    const receiver = state.get("node", peer!.nodeId);
    // Nodes must not get images that they have no use for, because these may contain secrets. So a worker can't create the
    // need itself. It could get the tasks of the services that `mayFetch` counts.
    const isNeeded = state
      .tasksOfNode(peer!.nodeId)
      .some(({ spec, byWorker }) => !byWorker && usesDigest(spec?.container, digest));
    if (!isNeeded && !prefetch?.isRequested(peer!.nodeId, digest) && !(receiver && mayFetch(state, receiver, digest)))
      throw new TswarmError("forbidden", "no task that a manager has created on this node uses the image");
    const isSuccessor = receiver !== undefined && successorOn(state, request.image ?? "", receiver)?.digest === digest;
    const senders = sendersOf(digest, receiver);
    const isPulled = senders.some((node) => imageOn(node, digest)!.pulledNames.length > 0);
    if (isPulled && places.areTaken()) throw new TswarmError("unavailable", "the leader is busy with other images");
    // The copy of a pushed image must not hide newer versions in the registry either.
    const isInRegistry = isPulled || senders.some((node) => imageOn(node, digest)!.pushedNames.length > 0);
    const leave = await places.take(peer!.nodeId, signal);
    let cancel = (): void => {};
    try {
      const { stream, sender } = await openSender(senders, request);
      signal.addEventListener("abort", stream.close, { once: true });
      let isStill = false;
      const expectMore = (): void => {
        cancel();
        cancel = clock.after(STILL_MS, () => {
          isStill = true;
          stream.close();
          leave();
        });
      };
      try {
        expectMore();
        for await (const { frame } of stream.frames) {
          if (isStill) break;
          expectMore();
          if (frame?.$case === "image" && frame.value.result?.$case === "data")
            yield {
              data: frame.value.result.value,
              isPulled: isInRegistry,
              sender,
              ...(isSuccessor && { takesName: true }),
            } satisfies ImagePiece;
        }
        if (isStill) throw new TswarmError("unavailable", "the transfer of the image stood still");
      } finally {
        signal.removeEventListener("abort", stream.close);
        stream.close();
      }
    } finally {
      cancel();
      leave();
    }
  };
};
