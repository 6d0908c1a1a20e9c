// Volumes of containers that others use too, or that go with them.

import { fieldError } from "#base/errors.ts";
import { Mount, type Task, type TaskStatus } from "#proto/gen/types.ts";
import { isAutoRemoved } from "#proto/model/container.ts";
import { derivedName, isLocalVolume, unmountedPaths } from "#proto/model/data.ts";
import { hasEnded, isStandalone } from "#proto/model/task.ts";

/** Docker marks volumes without a name with this label. */
export const ANONYMOUS_LABEL = "com.docker.volume.anonymous";

const mountsOf = ({ expanded, spec }: Task): readonly Mount[] => (expanded ?? spec?.container)?.mounts ?? [];

/** The volumes on a node that these mounts name, and that other nodes may therefore have too. */
export const namedVolumes = (mounts: readonly Mount[]): string[] => [
  ...new Set(mounts.filter((mount) => isLocalVolume(mount) && !mount.anonymous).map(({ source }) => source)),
];

type VolumesFrom = { readonly ref: string; readonly readOnly: boolean };

/** Splits "db" or "db:ro". Undefined if it is written otherwise. */
export const splitVolumesFrom = (text: string): VolumesFrom | undefined => {
  const [ref = "", mode = "rw", ...rest] = text.split(":");
  // Docker's modes for SELinux, which is not used.
  const words = mode.split(",").filter((word) => !["z", "Z"].includes(word));
  const isValid = ref !== "" && rest.length === 0 && words.every((word) => ["ro", "rw"].includes(word));
  return isValid ? { ref, readOnly: words.includes("ro") } : undefined;
};

/** Reads the value of `--volumes-from`. Throws `invalid`. @param field what the user calls the setting */
export const parseVolumesFrom = (text: string, field: string): VolumesFrom => {
  const source = splitVolumesFrom(text);
  if (source !== undefined) return source;
  throw fieldError(
    "invalid",
    field,
    `"${text}" is not a container`,
    'Write it like "db", or "db:ro" for read-only files',
  );
};

/** The mounts that another container can share, except at the paths of its `own` mounts. Each tmpfs belongs to one container. */
export const sharedMounts = (mounts: readonly Mount[], readOnly: boolean, own: readonly Mount[]): Mount[] => {
  const targets = new Set(own.map(({ target }) => target));
  return mounts
    .filter(({ type, target }) => type !== "tmpfs" && !targets.has(target))
    .map((mount) => ({ ...mount, readOnly: mount.readOnly || readOnly }));
};

/**
 * The volumes and bind mounts of `source` for another container on its node, except at the paths of its `own` mounts. Throws
 * `unsupported` for a volume without a name, because its files are removed with `source`.
 * @param field what the user calls the setting
 */
export const mountsFrom = (source: Task, readOnly: boolean, own: readonly Mount[], field: string): Mount[] => {
  const mounts = sharedMounts(mountsOf(source), readOnly, own);
  const nameless = mounts.find((mount) => mount.source === "");
  if (nameless !== undefined)
    throw fieldError(
      "unsupported",
      field,
      `the volume of ${source.name} at ${nameless.target} has no name, so it belongs to this container only`,
      `Create ${source.name} with a name for it: -v NAME:${nameless.target}`,
    );
  return mounts;
};

const withMounts = (task: Task, mounts: Mount[]): Task => ({
  ...task,
  spec: { ...task.spec!, container: { ...task.spec!.container!, mounts } },
});

/** The name follows from the task, so that the managers and the node choose the same one without waiting for each other. */
const asAnonymous = ({ id }: Task, mount: Mount): Mount => ({
  ...mount,
  source: derivedName(id, mount.target),
  labels: { ...mount.labels, [ANONYMOUS_LABEL]: "" },
  anonymous: true,
});

/** A new standalone container whose volumes without a name outlive it. With `--rm`, they would not anyway. */
export const withAnonymousVolumes = (task: Task): Task => {
  const isNameless = ({ type, source }: Mount): boolean => type === "volume" && source === "";
  const { mounts } = task.spec!.container!;
  if (isAutoRemoved(task) || !mounts.some(isNameless)) return task;
  return withMounts(
    task,
    mounts.map((mount) => (isNameless(mount) ? asAnonymous(task, mount) : mount)),
  );
};

/** A standalone container with an anonymous volume at each `VOLUME` of its image that this status reports. */
export const withImageMounts = (task: Task, status: TaskStatus | undefined): Task => {
  const mounts = task.spec?.container?.mounts ?? [];
  const added = unmountedPaths(status?.imageVolumes?.paths ?? [], mounts).map((target) =>
    asAnonymous(task, Mount.fromPartial({ type: "volume", target })),
  );
  return added.length === 0 ? task : withMounts(task, [...mounts, ...added]);
};

/** The volumes that were created without a name for this container. They outlive it, and others can use them. */
export const anonymousVolumes = (task: Task): string[] =>
  mountsOf(task).flatMap(({ anonymous, source }) => (anonymous ? [source] : []));

/** The volumes that are removed with a container: with `--rm` its anonymous ones, unless one of the `others` keeps them. */
export const volumesRemovedWith = (task: Task, others: () => readonly Task[]): string[] =>
  isAutoRemoved(task) ? anonymousVolumes(task).filter((name) => keepersOf(name, others()).length === 0) : [];

/**
 * The standalone containers that keep a volume of their node, also while they are stopped. The node itself only knows the volumes
 * that are mounted. A container with `--rm` that has ended keeps none.
 */
export const keepersOf = (volume: string, tasks: readonly Task[]): Task[] =>
  tasks.filter(
    (task) =>
      isStandalone(task) &&
      !(isAutoRemoved(task) && hasEnded(task)) &&
      mountsOf(task).some(({ type, source }) => type === "volume" && source === volume),
  );
