// Services that share a volume must meet on one node, also by way of a third one, such as a job that saves the volumes of both.
// The first of their tasks chooses the node for all.

import type { ReadTx } from "#control-plane/state/types.ts";
import type { Service, Task } from "#proto/gen/types.ts";
import { isLive } from "#proto/model/task.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import type { Candidate } from "./candidate.ts";
import { volumesNear } from "./followed-data.ts";
import { followsData, hasOneCopy, holdersOf } from "./volumes.ts";

/** The services that volumes tie to this one, and these volumes. */
const sharingWith = (tx: ReadTx, own: Service): { services: Service[]; volumes: Set<string> } => {
  const isTied = (service: Service): boolean => hasOneCopy(service) && !service.pendingDelete;
  const uses = [...tx.all("service")].filter(isTied).flatMap((service) => {
    return volumesNear(tx, service).map((volume) => ({ service, volume }));
  });
  const byVolume = Map.groupBy(uses, ({ volume }) => volume);
  const volumes = new Set(isTied(own) ? volumesNear(tx, own) : []);
  const services = new Set<Service>();
  // The loop also visits the volumes that it adds. Names with templates differ between services.
  for (const volume of volumes)
    for (const { service } of volume.includes("{{") ? [] : (byVolume.get(volume) ?? [])) {
      if (service.id === own.id || services.has(service)) continue;
      services.add(service);
      for (const other of volumesNear(tx, service)) volumes.add(other);
    }
  return { services: [...services], volumes };
};

/**
 * The best of the nodes for a task whose own volumes don't exist yet: those with the volumes of these services, and those that their
 * constraints allow. A condition is skipped if no node that `fits` meets it.
 */
export const nodesForSharing = (
  tx: ReadTx,
  task: Task,
  nodes: readonly Candidate[],
  fits: (node: Candidate) => boolean,
): readonly Candidate[] => {
  const own = tx.get("service", task.serviceId);
  if (own === undefined) return nodes;
  const { services, volumes } = sharingWith(tx, own);
  if (services.length === 0) return nodes;
  const tasks = services.flatMap(({ id }) => tx.tasksOfService(id));
  let left = nodes;
  const narrow = (accepts: (candidate: Candidate) => boolean): void => {
    const accepted = left.filter((candidate) => accepts(candidate) && fits(candidate));
    if (accepted.length > 0) left = accepted;
  };
  for (const ids of holdersOf(tx, volumes, nodes, tasks).values()) narrow(({ node }) => ids.has(node.id));
  // A task that only reads a path creates no volume.
  for (const { nodeId } of tasks.filter((other) => isLive(other) && followsData(tx, other)))
    narrow(({ node }) => node.id === nodeId);
  for (const { spec } of services) narrow(({ node }) => matchesPlacement(node, spec?.task?.placement));
  return left;
};
