// Of two services that must stay apart (anti-affinity.ts), the one that is placed first could take the only node of the other.

import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Service, Task, VolumeOwner } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isGlobal } from "#proto/model/service.ts";
import { avoidedBy, isLive, isUnplaced } from "#proto/model/task.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import type { Tenant } from "./anti-affinity.ts";
import type { Candidate } from "./candidate.ts";
import { nodesWithData } from "./volumes.ts";

/** The services that such a task avoids, and those that avoid it. */
export const rivalsOf = (tx: ReadTx, { serviceName, spec }: Tenant): readonly Service[] => [
  ...new Set([...avoidedBy(spec).flatMap((name) => tx.serviceByName(name) ?? []), ...tx.servicesAvoiding(serviceName)]),
];

export type Spared = {
  readonly nodes: readonly Candidate[];
  /** Why other nodes are excluded. */
  readonly because: readonly string[];
};

/**
 * Leaves out the nodes that a rival needs. It has no other place than the node of its data, so that one is kept for it while it
 * has no task there. The nodes that its constraints leave it are only spared if the task has a choice.
 * @param allowed those of `all` nodes on which the task may run
 */
export const spareRivals = (
  tx: ReadTx,
  task: Task,
  all: readonly Candidate[],
  allowed: readonly Candidate[],
  fits: (node: Candidate) => boolean,
): Spared => {
  const rivals = rivalsOf(tx, task);
  const withData = (each: Task): readonly Candidate[] => nodesWithData(tx, each, all)?.nodes ?? [];
  const needed = new Set<Candidate>();
  const reserved = new Map<Candidate, string>();
  for (const rival of rivals) {
    const possible = all.filter(({ node }) => matchesPlacement(node, rival.spec?.task?.placement));
    if (isGlobal(rival.spec) || possible.length <= rival.spec!.replicas) for (const node of possible) needed.add(node);
    const name = objectName(rival);
    const live = tx.tasksOfService(rival.id).filter(isLive);
    for (const node of live.filter(isUnplaced).flatMap(withData)) reserved.set(node, name);
    // It may be scaled to 0 for maintenance, or wait for another service.
    const isAbsent = ({ service, slot }: VolumeOwner): boolean =>
      service === name && slot <= Math.max(rival.spec!.replicas, 1) && !live.some((each) => each.slot === slot);
    const waiting = volumesBy(tx, volumeKey.owner(name)).filter(({ owners }) => owners.some(isAbsent));
    const nodeIds = new Set(waiting.map(({ nodeId }) => nodeId));
    for (const candidate of all) if (nodeIds.has(candidate.node.id)) reserved.set(candidate, name);
  }
  const spare = allowed.filter((node) => !needed.has(node) && !reserved.has(node));
  if (spare.some(fits)) return { nodes: spare, because: [] };
  // If both have their data on one node, the first one gets it.
  const claims = new Set(withData(task));
  const nodes = allowed.filter((node) => !reserved.has(node) || claims.has(node));
  const owners = new Set(allowed.flatMap((node) => (claims.has(node) ? [] : (reserved.get(node) ?? []))));
  return {
    nodes,
    because: [...owners].sort().map((name) => `the node with the data of ${name} is kept for that service`),
  };
};
