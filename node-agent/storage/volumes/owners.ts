// The owners of a volume: the replicas that have written to it, oldest first. They have the name of their service and not its
// id, so a service that is created again finds its data.

import type { Task, VolumeOwner } from "#proto/gen/types.ts";
import { ownerName } from "#proto/model/backup.ts";
import { writtenVolumes } from "#proto/model/data.ts";
import { isReplica } from "#proto/model/task.ts";
import { MAX_OWNERS } from "#proto/model/volume-records.ts";
import { sharedVolumes } from "#specs/same-node.ts";

export type Owner = Pick<VolumeOwner, "service" | "slot">;

/** Adds the task's replica if it writes to the volume. Returns the same list if nothing changes. */
export const withOwner = (owners: readonly Owner[], volume: string, task: Task): readonly Owner[] => {
  const service = task.serviceName;
  // Snapshots are found by the owners, so these must not depend on which of the replicas that share a copy starts first.
  const slot = sharedVolumes(task.spec).includes(volume) ? 1 : task.slot;
  if (!isReplica(task) || !writtenVolumes(task).includes(volume)) return owners;
  const ofService = owners.filter((owner) => owner.service === service);
  if (ofService.some((owner) => owner.slot === slot)) return owners;
  if (owners.length >= MAX_OWNERS && ofService.length > 0) return owners;
  return [...owners.slice(0, MAX_OWNERS - 1), { service, slot }];
};

/** A warning if the volume has the data of another replica of the task's service. */
export const ownerWarning = (owners: readonly Owner[], volume: string, task: Task): string | undefined => {
  const first = owners.find(({ service }) => service === task.serviceName);
  if (!isReplica(task) || first === undefined || first.slot === task.slot) return undefined;
  if (sharedVolumes(task.spec).includes(volume)) return undefined;
  return `shares volume ${volume} with ${ownerName(first)}`;
};
