// Gives tasks their volumes. A volume with driver options contains another filesystem, such as an NFS export, which is
// mounted from the first task that uses it to the last one.

import { existsSync, mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { fieldError } from "#base/errors.ts";
import { isMounted } from "#base/linux/mount-table.ts";
import type { Logger } from "#base/log.ts";
import {
  checkBindSource,
  checkFilesystem,
  type DriverOptions,
  mountFilesystem,
  unmountFilesystem,
} from "#node-agent/storage/volumes/filesystem.ts";
import { createFiles, fillIfEmpty, type ImageFolder } from "#node-agent/storage/volumes/image-files.ts";
import { ownerWarning, withOwner } from "#node-agent/storage/volumes/owners.ts";
import { mountSubpath, releaseSubpaths } from "#node-agent/storage/volumes/subpath.ts";
import {
  checkVolumeName,
  filesPath,
  hasOptions,
  hasOwnFiles,
  markUsed,
  mountedFilesystems,
  ownersOf,
  readSpec,
  type VolumeSpec,
  writeSpec,
} from "#node-agent/storage/volumes/volume-folder.ts";
import type { Mount, Task } from "#proto/gen/types.ts";
import { writtenVolumes } from "#proto/model/data.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { isStandalone } from "#proto/model/task.ts";
import { withDefaultPropagation } from "#specs/container/bind-mounts.ts";
import { ownSocketFor } from "./api-sockets.ts";

export type PreparedMounts = {
  /** The sources of volumes are paths on the node. */
  readonly mounts: Mount[];
  /** Set if a volume has the data of another replica. */
  readonly warning?: string | undefined;
  /** Must be called after the container was created. Then some of the paths no longer exist. */
  close(): void;
};

export type TaskVolumes = {
  /** Throws `invalid` if the node lacks the source of a bind mount. For containers that are not started yet. */
  check(task: Task): Promise<void>;
  /**
   * Creates and mounts the volumes of a task.
   * @param taskDir the folder for volumes without a name, which is removed with the task
   * @param rootfs the root of the container's filesystem, which must be mounted
   * @param seeds by target: the folders whose files empty volumes get instead of the image's
   */
  prepare(task: Task, taskDir: string, rootfs: string, seeds?: ReadonlyMap<string, string>): Promise<PreparedMounts>;
  /** Records that the cluster stops the task: its files are newer than those of other nodes. Await it before reporting the end. */
  stopping(task: Task): Promise<void> | void;
  /** Unmounts the filesystems that no task uses any more. The task must no longer be one of `tasks`. */
  release(task: Task): Promise<void>;
};

export type TaskVolumesOptions = {
  /** The folder of all volumes. */
  readonly dir: string;
  /** The folder of the agent's sockets. */
  readonly runDir: string;
  /** The tasks that hold resources of this node. Their containers may use volumes. */
  readonly tasks: () => readonly Task[];
  /** Whether a task has ended. If it is still one of `tasks`, it is about to release its volumes. */
  readonly hasEnded: (taskId: string) => boolean;
  /** Called after a volume was created, changed or removed. */
  readonly onChange: (name: string) => void;
  readonly logger: Logger;
};

const volumesOf = ({ spec }: Task): Mount[] =>
  (spec?.container?.mounts ?? []).filter(({ type, source }) => type === "volume" && source !== "");

/** The mounts of a volume by these tasks. */
const mountsOf = (name: string, tasks: readonly Task[]): Mount[] =>
  tasks.flatMap(volumesOf).filter(({ source }) => source === name);

/** The names of the tasks that use a volume. */
export const usersOf = (name: string, tasks: readonly Task[]): string[] =>
  tasks.filter((task) => mountsOf(name, [task]).length > 0).map((task) => task.name);

/** Whether the source of a bind mount exists. Throws `invalid`, in Docker's words, if it does not and may not be created. */
const hasSource = async ({ source, createSource }: Mount): Promise<boolean> => {
  await checkBindSource(source);
  const exists = existsSync(source);
  if (exists || createSource) return exists;
  const reason = `bind source path does not exist: ${source}`;
  throw fieldError("invalid", 'invalid mount config for type "bind"', reason, "Create it on the node, or use a volume");
};

/** Only the scheduler needs the time and the owners, so an error must not prevent that a task starts or stops. */
const recordUse = ({ dir, onChange, logger }: TaskVolumesOptions, name: string, task: Task): void => {
  const folder = join(dir, name);
  // The server of a mounted filesystem may be down.
  if (isMounted(folder)) return;
  try {
    markUsed(folder);
    const spec = readSpec(folder);
    if (spec === undefined || hasOptions(spec.driverOpts)) return;
    const before = spec.owners ?? [];
    const owners = withOwner(before, name, task);
    if (owners === before) return;
    writeSpec(folder, { ...spec, owners });
    onChange(name);
  } catch (error) {
    logger.warn("failed to record the use of a volume", { folder, error });
  }
};

/** Like `readSpec`. A damaged file counts as missing if it is known where the volume's files are. */
const usableSpec = (folder: string, { driverOpts }: Mount, logger: Logger): VolumeSpec | undefined => {
  try {
    return readSpec(folder);
  } catch (error) {
    if (hasOwnFiles(folder) === hasOptions(driverOpts)) throw error;
    logger.warn("record of volume is damaged, writing it again", { folder, error });
    return undefined;
  }
};

const firstFilesOf = ({ target, noCopy, subpath }: Mount, rootfs: string, seed?: string): ImageFolder | undefined => {
  if (seed !== undefined) return { rootfs: seed, target: "/" };
  return noCopy || subpath !== "" ? undefined : { rootfs, target };
};

const warningFor = (dir: string, task: Task): string | undefined =>
  writtenVolumes(task).flatMap((name) => ownerWarning(ownersOf(join(dir, name)), name, task) ?? [])[0];

/**
 * @param onCreated called with the name of each volume that is created for a task
 * @param requireFiles throws if a volume must not be created again
 */
export const createTaskVolumes = (
  options: TaskVolumesOptions,
  onCreated: (name: string) => void,
  requireFiles: (name: string) => void,
): TaskVolumes => {
  const { dir, runDir, tasks, onChange, logger } = options;
  releaseSubpaths(dir);
  /** By path of the files. Several tasks may need a volume at the same time, and each waits for the one before. */
  const opening = new Map<string, Promise<void>>();

  /**
   * Creates a volume if necessary, and returns the path of its files.
   * @param isRepeated the container has had this mount before
   */
  const open = async (
    mount: Mount,
    task: Task,
    image: ImageFolder | undefined,
    isRepeated: boolean,
  ): Promise<string> => {
    const name = mount.source;
    // The name may come from a template, so the managers could not check it.
    checkVolumeName(name);
    const folder = join(dir, name);
    await checkFilesystem(name, folder);
    requireFiles(name);
    const existing = usableSpec(folder, mount, logger);
    const driverOpts = hasOptions(mount.driverOpts) ? mount.driverOpts : (existing?.driverOpts ?? {});
    const path = filesPath(folder, driverOpts);
    const start = async () => {
      // crun would hang too, and keep other containers from being created.
      await checkFilesystem(name, path);
      if (!hasOptions(driverOpts) && !hasOwnFiles(folder)) return createFiles(folder, image, true);
      const isNew = hasOptions(driverOpts) && (await mountVolume(path, driverOpts));
      await fillIfEmpty(folder, path, isNew || !isRepeated ? image : undefined, isNew);
    };
    const isFirst = !opening.has(path);
    const work = opening.get(path)?.then(start) ?? start();
    opening.set(path, work);
    await work.finally(() => {
      if (opening.get(path) === work) opening.delete(path);
    });
    // Now it also sees the first files of a new disk.
    requireFiles(name);
    if (existing === undefined) {
      const { stack } = task;
      const labels = stack === "" ? mount.labels : { ...mount.labels, [STACK_LABEL]: stack };
      // Another task may have waited for the same new volume.
      const owners = withOwner(ownersOf(folder), name, task);
      writeSpec(folder, { driverOpts, labels, createdAt: Date.now(), owners });
      if (isFirst) onCreated(name);
      onChange(name);
    } else if (hasOptions(existing.driverOpts) && !isDeepStrictEqual(driverOpts, existing.driverOpts))
      // New options of a service apply to its new tasks and to later mounts without options. In Docker they would have
      // no effect. A volume with files of its own never gets options, so these files can't disappear.
      writeSpec(folder, { ...existing, driverOpts });
    else recordUse(options, name, task);
    return path;
  };

  return {
    async check({ spec }) {
      for (const mount of spec!.container!.mounts)
        if (mount.type === "bind" && !mount.createSource && ownSocketFor(mount.source, runDir) === undefined)
          await hasSource(mount);
    },
    async prepare(task, taskDir, rootfs, seeds) {
      const parts: { unmount(): void }[] = [];
      const close = (): void => {
        for (const part of parts) part.unmount();
      };
      const source = async (mount: Mount, index: number): Promise<string> => {
        const folder = join(taskDir, "volumes", String(index));
        const image = firstFilesOf(mount, rootfs, seeds?.get(mount.target));
        if (mount.source === "") {
          if (!hasOwnFiles(folder)) await createFiles(folder, image, isStandalone(task));
          return filesPath(folder, {});
        }
        // The empty folder records the use. A restart does not fill the volume.
        const path = await open(mount, task, image, existsSync(folder));
        mkdirSync(folder, { recursive: true });
        if (mount.subpath === "") return path;
        const part = await mountSubpath(dir, mount.source, path, mount.subpath);
        parts.push(part);
        return part.path;
      };
      const mounts = task.spec!.container!.mounts.map(async (mount, i) => {
        if (mount.type === "volume") return { ...mount, type: "bind", source: await source(mount, i) };
        if (mount.type !== "bind") return mount;
        const socket = ownSocketFor(mount.source, runDir);
        if (socket !== undefined) return { ...mount, source: socket };
        if (!(await hasSource(mount))) mkdirSync(mount.source, { recursive: true });
        return withDefaultPropagation(mount, dirname(dir));
      });
      try {
        return { mounts: await Promise.all(mounts), warning: warningFor(dir, task), close };
      } catch (error) {
        await Promise.allSettled(mounts);
        close();
        throw error;
      }
    },
    stopping(task) {
      const mounts = volumesOf(task);
      for (const { source } of mounts) recordUse(options, source, task);
      for (const { source } of mounts) onChange(source);
    },
    async release(task) {
      for (const { source: name } of volumesOf(task)) {
        const folder = join(dir, name);
        const mounts = mountsOf(name, tasks());
        // Nobody knows which options the volume had when a mount without options began to use it.
        if (mounts.some(({ driverOpts }) => !hasOptions(driverOpts))) continue;
        const used = mounts.map(({ driverOpts }) => filesPath(folder, driverOpts));
        for (const path of mountedFilesystems(folder).filter((point) => !used.includes(point)))
          await unmountFilesystem(path).catch((error) => logger.warn("failed to unmount volume", { path, error }));
      }
    },
  };
};

/** Returns false if the filesystem was mounted already. */
const mountVolume = (path: string, options: DriverOptions): Promise<boolean> => {
  const folder = dirname(path);
  mkdirSync(folder, { recursive: true, mode: 0o755 });
  if (!existsSync(path)) mkdirSync(path, { mode: 0o755 });
  return mountFilesystem(path, options);
};
