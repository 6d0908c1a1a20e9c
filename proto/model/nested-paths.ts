// Bind mounts of a node have files in common if one path is the other, or inside it. Their volumes may have other names, and a
// mount that only reads has none.

import type { Mount, Service, Task, TaskSpec } from "#proto/gen/types.ts";
import {
  bindVolumeName,
  type DataMount,
  dataOfService,
  isBindVolume,
  isDataBind,
  isInside,
  writtenVolumes,
} from "#proto/model/data.ts";

export const overlaps = (a: string, b: string): boolean => isInside(a, b) || isInside(b, a);

/** Such as "/srv" and "/srv/db" for /srv/db. */
export const pathsDownTo = (path: string): string[] =>
  path
    .split("/")
    .filter((part) => part !== "")
    .map((_part, index, parts) => `/${parts.slice(0, index + 1).join("/")}`);

/** A bind mount that reads or writes where a task may keep data on its node. */
export const mayShowData = (mount: Mount): boolean =>
  !mount.sameOnAllNodes && isDataBind({ ...mount, readOnly: false });

export const bindsOf = (spec: TaskSpec | undefined): Mount[] => spec?.container?.mounts.filter(mayShowData) ?? [];

/** The volumes of a service's bind mounts, except those whose path depends on the task. */
export const bindVolumesOf = (service: Service): DataMount[] =>
  dataOfService(service).filter(({ kind, source }) => kind === "bind" && !source.includes("{{"));

/**
 * Whether the task can change files of this volume on its node. A name does not tell a dot from a slash, so the writer of
 * /srv/db also counts for the volume of /srv/db.old.
 */
export const writesTo = (task: Task, volume: string): boolean => {
  if (writtenVolumes(task).includes(volume)) return true;
  const mounts = isBindVolume(volume) ? ((task.expanded ?? task.spec?.container)?.mounts ?? []) : [];
  const reaches = ({ source }: Mount): boolean =>
    volume.startsWith(`${bindVolumeName(source)}.`) || pathsDownTo(source).map(bindVolumeName).includes(volume);
  return mounts.some((mount) => !mount.readOnly && mayShowData(mount) && reaches(mount));
};
