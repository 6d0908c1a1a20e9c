// How many tasks a service should have, and where. Replicated services have a number of replicas. Global services have
// one task on each suitable node, which can run on no other node.

import { isActive } from "#control-plane/scheduler/filters.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Node, Service } from "#proto/gen/types.ts";
import { isLost } from "#proto/model/node.ts";
import { isGlobal, isSkipped } from "#proto/model/service.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import type { Slot } from "./slot.ts";

/** The nodes that should have a task of a global service. A node that has only registered has none yet. */
export const nodesFor = (tx: Pick<ReadTx, "all">, { spec }: Service): Node[] =>
  [...tx.all("node")].filter(
    (node) => !isLost(node) && node.joinKey === "" && isActive(node) && matchesPlacement(node, spec?.task?.placement),
  );

/**
 * The number of slots that the service should have.
 * @param slots those that it has. A global service also keeps its tasks on paused nodes.
 */
export const wantedSlots = (tx: Pick<ReadTx, "all">, service: Service, slots: readonly Slot[]): number => {
  if (isSkipped(service)) return 0;
  if (!isGlobal(service.spec)) return service.spec?.replicas ?? 0;
  const present = slots.map(({ tasks }) => tasks[0]!.fixedNodeId);
  return new Set([...present, ...nodesFor(tx, service).map((node) => node.id)]).size;
};
