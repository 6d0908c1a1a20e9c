// `tsctl system df`, `system prune` and `image prune` for several nodes.
import { askNodes, chosenNodes, type Question } from "#control-plane/nodes/dispatcher/ask-nodes.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import type { ReadTx, State } from "#control-plane/state/types.ts";
import { type DiskRequest, DiskResponse } from "#proto/gen/control.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** Longer lists of a node are cut off. */
const MAX_SHARES = 10;
const MAX_DELETED = 10_000;

/** Streams one answer for each node. Throws `not_found` for unknown nodes. */
export async function* streamDisk(
  state: ReadTx & Pick<State, "watch">,
  broker: Pick<Broker, "follow" | "ask">,
  { nodes, prune }: DiskRequest,
  { signal }: RpcContext,
): AsyncGenerator<DiskResponse> {
  const question: Question<DiskResponse> = {
    nodes: chosenNodes(state, nodes),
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
