// Tells a node which of its images it must not prune. Without a registry, the last copy of a service's image may be on a node
// that runs no task with it, for example that of a job between its runs.
import type { Clock } from "#base/clock.ts";
import { createCallLimit } from "#control-plane/nodes/identity/call-limit.ts";
import { keptElsewhere } from "#control-plane/state/reports/image-copies.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ServiceImages } from "#proto/gen/dispatcher.ts";
import { refersTo, usedImages } from "#proto/model/used-images.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** Returns the handler of Dispatcher.FindServiceImages. A node learns nothing about digests that it does not know. */
export const createServiceImages = (state: Pick<ReadTx, "all" | "get">, clock: Clock) => {
  const admit = createCallLimit(clock);
  return async (request: ServiceImages, context: Pick<RpcContext, "peer" | "signal">): Promise<ServiceImages> => {
    await admit(request, context);
    const containers = [...state.all("service")].flatMap(({ spec, previousSpec }) =>
      [spec, previousSpec].flatMap((version) => version?.task?.container ?? []),
    );
    const used = containers.flatMap(usedImages);
    const needed = new Set(used.map(({ imageDigest }) => imageDigest));
    const asked = new Set(request.digests);
    const node = state.get("node", context.peer!.nodeId);
    const own = node?.description?.images.filter(({ digest }) => asked.has(digest)) ?? [];
    const unpinned = used.filter(({ imageDigest }) => imageDigest === "");
    for (const image of own) if (unpinned.some((other) => refersTo(other, image))) needed.add(image.digest);
    return {
      digests: request.digests.filter((digest) => needed.has(digest)),
      keptElsewhere: node === undefined ? [] : keptElsewhere(node, own, state.all("node"), clock.now()),
    };
  };
};
