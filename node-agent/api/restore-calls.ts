// The calls that restore a cluster and its images on this node.
import { Mutex } from "#base/flow-control/mutex.ts";
import type { ClusterNode } from "#node-agent/cluster/membership/cluster-node.ts";
import { restoreImages } from "#node-agent/storage/images/restore-images.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import type { NodeLocalDefinition } from "#proto/gen/node.ts";
import type { Handlers } from "#proto/rpc/server.ts";

export const restoreCalls = (
  node: Pick<ClusterNode, "restore">,
  images: ImageStore,
): Pick<Handlers<NodeLocalDefinition>, "restore" | "restoreImages"> => {
  // A restore outlasts an interrupted command. The next command waits for its end.
  const turns = new Mutex();
  const endless = new AbortController().signal;
  return {
    restore: (pieces, { signal }) =>
      turns.run(() => {
        signal.throwIfAborted();
        return node.restore(pieces, (request) => restoreImages(images, request, endless));
      }),
    restoreImages: (request, { signal }) => turns.run(() => restoreImages(images, request, signal)),
  };
};
