// Scaling down can keep a high slot. If the service later starts from nothing, its low slots return to the volumes that they had before.

import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { ServiceMode, type ServiceSpec, type VolumeRecord } from "#proto/gen/types.ts";
import { volumesOfService } from "#proto/model/data.ts";
import { nodeNameOr, specName } from "#proto/model/object-names.ts";
import { isLive } from "#proto/model/task.ts";
import { mayBeVolume } from "./stack-volumes.ts";

/** Replicas that are stopped together may need this long to end. */
const SAME_STOP_MS = 300_000;

/** Warns if a slot that does not start has used its volume later than all slots that do. Only the user knows which data counts. */
export const outdatedVolumeWarnings = (tx: ReadTx, spec: ServiceSpec): string[] => {
  const name = specName(spec);
  const owned = volumesBy(tx, volumeKey.owner(name));
  if (owned.length < 2 || spec.serviceMode !== ServiceMode.REPLICATED) return [];
  const service = tx.serviceByName(name);
  if (service !== undefined && tx.tasksOfService(service.id).some(isLive)) return [];
  const starts = ({ owners }: VolumeRecord): boolean =>
    owners.some((owner) => owner.service === name && owner.slot <= spec.replicas);
  const placeOf = (volume: VolumeRecord): string =>
    `${volume.name} on ${nodeNameOr(tx.get("node", volume.nodeId), volume.nodeId)}`;
  return volumesOfService({ spec }).flatMap((source) => {
    const copies = owned.filter((volume) => volume.usedAt > 0 && mayBeVolume(source, volume.name));
    const [newest] = copies.sort((a, b) => b.usedAt - a.usedAt);
    const chosen = copies.find(starts);
    if (newest === undefined || chosen === undefined || newest.usedAt - chosen.usedAt <= SAME_STOP_MS) return [];
    const remedy =
      chosen.name === newest.name
        ? "remove the older volume with `tsctl volume rm --node`"
        : "replace the older volume with `tsctl volume rm` and `tsctl volume clone`";
    return (
      `${name} starts with volume ${placeOf(chosen)}, although another replica has used ${placeOf(newest)} later. ` +
      `To get the later files, scale the service to 0, and ${remedy}`
    );
  });
};
