// Services that share a volume must meet on one node, also by way of a third one, such as a job that saves the volumes of both.
// The first of their tasks chooses the node for all.

import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Node, Service, Task } from "#proto/gen/types.ts";
import { volumesOfService } from "#proto/model/data.ts";
import { isLive } from "#proto/model/task.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import type { Candidate } from "./candidate.ts";
import { followedData, type WrittenPath } from "./followed-data.ts";
import { isOnServer } from "./host-paths.ts";
import { hasOneCopy, holdersOf } from "./volumes.ts";

/** The followed volumes that tie a service to their writers: one of the nodes can run both, and has no server at the path. */
const tyingVolumes = (tx: ReadTx, service: Service, nodes: readonly Candidate[]): string[] => {
  const allows = (node: Node, { spec }: Service): boolean => matchesPlacement(node, spec?.task?.placement);
  const canMeet = (mount: WrittenPath): boolean =>
    nodes.some(({ node }) => !isOnServer(node, mount) && allows(node, service) && allows(node, mount.service));
  // Several replicas only stay together for a volume that is still to come.
  const ties = (name: string): boolean => hasOneCopy(service) || volumesBy(tx, volumeKey.name(name)).length === 0;
  return followedData(tx, service.id, service.spec?.task)
    .filter((mount) => ties(mount.source) && canMeet(mount))
    .map(({ source }) => source);
};

/** The services that volumes tie to this one, and these volumes. */
const sharingWith = (
  tx: ReadTx,
  own: Service,
  nodes: readonly Candidate[],
): { services: Service[]; volumes: Set<string> } => {
  const tiesOf = (service: Service): string[] =>
    service.pendingDelete
      ? []
      : [...(hasOneCopy(service) ? volumesOfService(service) : []), ...tyingVolumes(tx, service, nodes)];
  const uses = [...tx.all("service")].flatMap((service) => tiesOf(service).map((volume) => ({ service, volume })));
  const byVolume = Map.groupBy(uses, ({ volume }) => volume);
  const volumes = new Set(tiesOf(own));
  const services = new Set<Service>();
  // The loop also visits the volumes that it adds. Names with templates differ between services.
  for (const volume of volumes)
    for (const { service } of volume.includes("{{") ? [] : (byVolume.get(volume) ?? [])) {
      if (service.id === own.id || services.has(service)) continue;
      services.add(service);
      for (const other of tiesOf(service)) volumes.add(other);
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
  const { services, volumes } = sharingWith(tx, own, nodes);
  if (services.length === 0) return nodes;
  const tasks = services.flatMap(({ id }) => tx.tasksOfService(id));
  let left = nodes;
  const narrow = (accepts: (candidate: Candidate) => boolean): void => {
    const accepted = left.filter((candidate) => accepts(candidate) && fits(candidate));
    if (accepted.length > 0) left = accepted;
  };
  for (const ids of holdersOf(tx, volumes, nodes, tasks).values()) narrow(({ node }) => ids.has(node.id));
  // A task that only reads a path creates no volume.
  const followers = [own, ...services].filter((service) => tyingVolumes(tx, service, nodes).length > 0);
  const live = followers.flatMap(({ id }) => tx.tasksOfService(id).filter(isLive));
  for (const id of new Set(live.map(({ nodeId }) => nodeId))) narrow(({ node }) => node.id === id);
  for (const { spec } of services) narrow(({ node }) => matchesPlacement(node, spec?.task?.placement));
  return left;
};
