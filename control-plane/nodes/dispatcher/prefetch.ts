// Lets a node get an image for which it has no task yet.
import { TswarmError } from "#base/errors.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { UsedImage } from "#proto/model/used-images.ts";

export type Prefetch = {
  /** Resolves when the node has the image. Rejects with the node's error, and with a retryable one if it has not answered. */
  fetch(nodeId: string, image: UsedImage, signal: AbortSignal): Promise<void>;
  /** Whether the node is getting this image at the leader's request, so that it may ask other nodes for it. */
  isRequested(nodeId: string, digest: string): boolean;
};

export const createPrefetch = (state: Pick<ReadTx, "get">, broker: Pick<Broker, "follow">): Prefetch => {
  const requests = new Set<{ readonly nodeId: string; readonly digest: string }>();
  return {
    isRequested: (nodeId, digest) => requests.values().some((open) => open.nodeId === nodeId && open.digest === digest),
    async fetch(nodeId, { image, imageDigest, pullPolicy, registryAuth }, signal) {
      const auth = state.get("file", registryAuth?.id ?? "")?.spec?.data ?? Buffer.alloc(0);
      const request = { $case: "prefetch", value: { image, imageDigest, pullPolicy, auth } } as const;
      const lost = new AbortController();
      const onLost = (error: TswarmError): void => lost.abort(error);
      const open = { nodeId, digest: imageDigest };
      requests.add(open);
      try {
        const frames = broker.follow(nodeId, () => request, onLost, AbortSignal.any([signal, lost.signal]));
        for await (const { frame } of frames) if (frame?.$case === "done") return;
      } finally {
        requests.delete(open);
      }
      throw lost.signal.reason ?? new TswarmError("unavailable", "the node has not answered");
    },
  };
};
