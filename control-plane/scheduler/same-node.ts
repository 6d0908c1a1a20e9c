// Keeps the services of a bridge network on one node, if the network has the label for that (specs/same-node.ts).

import type { ReadTx } from "#control-plane/state/types.ts";
import { type Service, Task } from "#proto/gen/types.ts";
import { isDrained, isGone } from "#proto/model/node.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isLive } from "#proto/model/task.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import { fitsOneNode, keepsTogether } from "#specs/same-node.ts";
import type { Candidate } from "./candidate.ts";
import { nodesWithData } from "./volumes.ts";

export type NodeGroup = {
  readonly own: Service;
  readonly others: readonly Service[];
  /** The names of the networks that tie them together, for messages. */
  readonly networks: string;
};

const canJoin = ({ spec, pendingDelete }: Service): boolean =>
  !pendingDelete && spec !== undefined && fitsOneNode(spec);

/** The services that must share a node with this one, also by way of others. Undefined if there are none. */
export const nodeGroupOf = (tx: ReadTx, serviceId: string): NodeGroup | undefined => {
  const own = tx.get("service", serviceId);
  if (own === undefined || !canJoin(own)) return undefined;
  const members = new Map([[own.id, own]]);
  const networks = new Map<string, string>();
  // The loop also visits the members that it adds.
  for (const { spec } of members.values())
    for (const { target } of spec?.task?.networks ?? []) {
      const network = tx.get("network", target);
      if (networks.has(target) || !keepsTogether(network?.spec)) continue;
      networks.set(target, objectName(network!));
      for (const other of tx.servicesOfNetwork(target).filter(canJoin)) members.set(other.id, other);
    }
  const [, ...others] = members.values();
  return others.length === 0 ? undefined : { own, others, networks: [...networks.values()].sort().join(", ") };
};

/**
 * Those of the nodes on which a task meets its group. The first task chooses for all, so it also respects the constraints and
 * volumes of the others. A condition that no remaining node meets is skipped.
 */
export const nodesOfGroup = <C extends Pick<Candidate, "node">>(
  tx: ReadTx,
  { own, others }: NodeGroup,
  nodes: readonly C[],
): readonly C[] => {
  let left = nodes;
  const narrow = (accepts: (candidate: C) => boolean): void => {
    const accepted = left.filter(accepts);
    if (accepted.length > 0) left = accepted;
  };
  const followTasks = (services: readonly Service[]): void => {
    const tasks = services.flatMap(({ id }) => tx.tasksOfService(id).filter(isLive));
    const used = new Set(tasks.map(({ nodeId }) => nodeId));
    narrow(({ node }) => used.has(node.id) && !isDrained(node) && !isGone(node));
  };
  for (const { spec } of [own, ...others]) narrow(({ node }) => matchesPlacement(node, spec?.task?.placement));
  followTasks(others);
  for (const { id, spec } of others) {
    if (left.length === 1) return left;
    // A service that waits for another one has no task yet.
    const first = { ...Task.fromPartial({ serviceId: id, slot: 1 }), spec: spec?.task };
    const holders = new Set(nodesWithData(tx, first, nodes)?.nodes);
    narrow((candidate) => holders.has(candidate));
  }
  followTasks([own]);
  return left;
};
