// Tells a node which of its images it must not prune. Without a registry, the last copy of a service's image may be on a node
// that runs no task with it, for example that of a job between its runs.
import type { Clock } from "#base/clock.ts";
import { keptElsewhere } from "#control-plane/nodes/dispatcher/image-copies.ts";
import { createCallLimit } from "#control-plane/nodes/identity/call-limit.ts";
import { isAwaited } from "#control-plane/operations/tags/record.ts";
import { keptImages } from "#control-plane/operations/tags/uses.ts";
import { imagesOn } from "#control-plane/state/node-images.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ServiceImages } from "#proto/gen/dispatcher.ts";
import { refersTo } from "#proto/model/used-images.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** Returns the handler of Dispatcher.FindServiceImages. A node learns nothing about digests that it does not know. */
export const createServiceImages = (state: ReadTx, clock: Clock) => {
  const admit = createCallLimit(clock);
  return async (request: ServiceImages, context: Pick<RpcContext, "peer" | "signal">): Promise<ServiceImages> => {
    await admit(request, context);
    const used = keptImages(state);
    const needed = new Set(used.map(({ imageDigest }) => imageDigest));
    for (const { images } of state.all("tag"))
      for (const tagged of images) if (isAwaited(tagged, clock.now())) needed.add(tagged.digest);
    const asked = new Set(request.digests);
    const node = state.get("node", context.peer!.nodeId);
    const own = node === undefined ? [] : imagesOn(state, node).filter(({ digest }) => asked.has(digest));
    const unpinned = used.filter(({ imageDigest }) => imageDigest === "");
    for (const image of own) if (unpinned.some((other) => refersTo(other, image))) needed.add(image.digest);
    return {
      digests: request.digests.filter((digest) => needed.has(digest)),
      keptElsewhere: node === undefined ? [] : keptElsewhere(state, node, own, clock.now()),
    };
  };
};
