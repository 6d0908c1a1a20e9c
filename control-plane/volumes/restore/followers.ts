// The replicas that must get a restored volume: those that have used the copies which it replaces, or have lost it.

import { nodeOfCopy } from "#control-plane/scheduler/volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Owned, servicesWith } from "#control-plane/volumes/copies.ts";
import type { Service, Task, VolumeOwner, VolumeRestore } from "#proto/gen/types.ts";
import { ownerName } from "#proto/model/backup.ts";
import { volumesOn } from "#proto/model/data.ts";
import { isLost } from "#proto/model/node.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isAssigned, isLive, isReplica } from "#proto/model/task.ts";

export const distinctReplicas = (replicas: readonly VolumeOwner[]): VolumeOwner[] => [
  ...new Map(replicas.map((replica) => [ownerName(replica), replica])).values(),
];

/** The replicas whose copy of the volume is on one of these nodes, whether they run or wait. */
export const replicasOn = (tx: ReadTx, owned: Owned, nodeIds: readonly string[]): VolumeOwner[] =>
  servicesWith(tx, owned).flatMap((service) => {
    const { volume } = owned;
    const slots = Map.groupBy(tx.tasksOfService(service.id).filter(isReplica), ({ slot }) => slot);
    return [...slots]
      .filter(([, tasks]) => nodeIds.includes(nodeOfCopy(tx, tasks, volume) ?? ""))
      .map(([slot]) => ({ volume, service: objectName(service), slot }));
  });

/** Adds the replicas that use the replaced copies now. */
export const withFollowers = (tx: ReadTx, restore: VolumeRestore): VolumeRestore => ({
  ...restore,
  followers: distinctReplicas([...restore.followers, ...replicasOn(tx, restore, restore.replacedNodeIds)]),
});

export const followingSlots = ({ followers }: VolumeRestore, service: Service): Set<number> =>
  new Set(followers.filter((follower) => follower.service === objectName(service)).map(({ slot }) => slot));

export const followingTasks = (tx: ReadTx, restore: VolumeRestore): Task[] =>
  servicesWith(tx, restore).flatMap((service) => {
    const slots = followingSlots(restore, service);
    return tx.tasksOfService(service.id).filter((task) => isLive(task) && isReplica(task) && slots.has(task.slot));
  });

/** After the loss of its own copy, a follower may have got that of another replica, which is not replaced. */
export const followersElsewhere = (tx: ReadTx, restore: VolumeRestore): Task[] =>
  followingTasks(tx, restore)
    .filter((task) => isAssigned(task) && volumesOn(task).includes(restore.volume))
    .filter(({ nodeId }) => !restore.replacedNodeIds.includes(nodeId) && !isLost(tx.get("node", nodeId)));
