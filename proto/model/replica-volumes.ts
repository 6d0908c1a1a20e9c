// The volumes in which a replica keeps its own data. Managers and agents must agree on them.
import type { Mount, Task, TaskSpec } from "#proto/gen/types.ts";

/** The files of such a volume are on one node. Those with driver options, such as an NFS export, can be used on any. */
export const isLocalVolume = ({ type, source, driverOpts }: Mount): boolean =>
  type === "volume" && source !== "" && Object.keys(driverOpts).length === 0;

/** The names of the local volumes to which tasks with this spec can write. */
export const writtenVolumes = (spec: TaskSpec | undefined): string[] =>
  (spec?.container?.mounts ?? [])
    .filter((mount) => isLocalVolume(mount) && !mount.readOnly)
    .map(({ source }) => source);

/** Whether the task's slot is an identity that lasts. That is not so for containers, jobs and global services. */
export const isReplica = ({ serviceId, slot, fixedNodeId, serviceTraits }: Task): boolean =>
  serviceId !== "" && slot > 0 && fixedNodeId === "" && !serviceTraits?.isJob;
