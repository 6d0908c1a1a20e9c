// `tsctl system df`, `system prune` and `image prune` for several nodes.
import { askNodes, type Question } from "#control-plane/api/ask-nodes.ts";
import type { Broker } from "#control-plane/dispatcher/broker.ts";
import { resolveNode } from "#control-plane/operations/references.ts";
import type { ReadTx, State } from "#control-plane/state/types.ts";
import { type DiskRequest, DiskResponse } from "#proto/gen/control.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { usedImages } from "#specs/used-images.ts";

/** Longer lists of a node are cut off. */
const MAX_SHARES = 10;
const MAX_DELETED = 10_000;

/**
 * The digests of the images that services need, now or for a rollback. Without a registry, the last copy of one may be on a node
 * that runs no task with it, for example that of a job between its runs.
 */
const imagesOfServices = (state: ReadTx): string[] => {
  const containers = [...state.all("service")].flatMap(({ spec, previousSpec }) =>
    [spec, previousSpec].flatMap((version) => version?.task?.container ?? []),
  );
  return [...new Set(containers.flatMap(usedImages).map(({ imageDigest }) => imageDigest))];
};

/** Streams one answer for each node. Throws `not_found` for unknown nodes. */
export async function* streamDisk(
  state: ReadTx & Pick<State, "watch">,
  broker: Pick<Broker, "follow" | "ask">,
  request: DiskRequest,
  { signal }: RpcContext,
): AsyncGenerator<DiskResponse> {
  const chosen = request.nodes.length > 0 ? request.nodes.map((ref) => resolveNode(state, ref)) : state.all("node");
  const prune = request.prune && { ...request.prune, keep: [...request.prune.keep, ...imagesOfServices(state)] };
  const question: Question<DiskResponse> = {
    nodes: [...new Set([...chosen].map(({ id }) => id))],
    watch: false,
    withNewNodes: false,
    requestFor: () => ({ $case: "disk", value: { nodes: [], prune } }),
    toAnswer(frame) {
      if (frame?.$case !== "disk") return undefined;
      const { shares, deletedImages, reclaimedBytes } = frame.value;
      const lists = { shares: shares.slice(0, MAX_SHARES), deletedImages: deletedImages.slice(0, MAX_DELETED) };
      return DiskResponse.fromPartial({ ...lists, reclaimedBytes });
    },
    toFailure: (error) => DiskResponse.fromPartial({ error }),
  };
  yield* askNodes(state, broker, question, signal);
}
