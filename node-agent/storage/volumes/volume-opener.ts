// Creates and mounts the volume of one mount, for each kind of data.

import { existsSync, mkdirSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { attempt } from "#base/attempt.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { KeyedMutex } from "#base/flow-control/mutex.ts";
import { isMounted } from "#base/linux/mount-table.ts";
import type { Logger } from "#base/log.ts";
import {
  checkBindSource,
  checkFilesystem,
  type DriverOptions,
  mountFilesystem,
} from "#node-agent/storage/volumes/filesystem.ts";
import {
  deliverFiles,
  isFileOrFolder,
  isOnServer,
  placeAt,
  recordPlace,
} from "#node-agent/storage/volumes/host-paths.ts";
import { createFiles, fillIfEmpty, type ImageFolder, isEmpty } from "#node-agent/storage/volumes/image-files.ts";
import { withOwner } from "#node-agent/storage/volumes/owners.ts";
import { markPristine, stageRenewal, stagingOf } from "#node-agent/storage/volumes/pristine-volumes.ts";
import type { ServerPaths } from "#node-agent/storage/volumes/server-paths.ts";
import {
  type ContainerFiles,
  checkVolumeName,
  containerOf,
  filesPath,
  hasArrived,
  hasOptions,
  hasOwnFiles,
  isVolume,
  markUsed,
  readSpec,
  type VolumeSpec,
  writeSpec,
} from "#node-agent/storage/volumes/volume-folder.ts";
import type { Mount, Task } from "#proto/gen/types.ts";
import {
  bindVolumeName,
  boundPath,
  type DataMount,
  isDataBind,
  isInMemory,
  writtenVolumes,
} from "#proto/model/data.ts";
import { mayShowData, pathsDownTo } from "#proto/model/nested-paths.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { isVolumeName } from "#specs/container/mount-text.ts";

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

/** What keeps tasks from starting without their files. */
export type Guards = {
  /** Throws if a volume must not be created again. */
  readonly requireFiles: (name: string) => void;
  readonly serverPaths: ServerPaths;
};

export const imageOf = ({ spec }: Task): string => spec!.container!.imageDigest;

export const newSpec = ({ source, type, labels, driverOpts }: Mount, task: Task): VolumeSpec => ({
  driverOpts,
  // A stack does not own the folders of a host.
  labels: task.stack === "" || type === "bind" ? labels : { ...labels, [STACK_LABEL]: task.stack },
  createdAt: Date.now(),
  owners: withOwner([], source, task),
});

/** Whether the source of a bind mount exists. Throws `invalid`, in Docker's words, if it does not and may not be created. */
export const hasSource = async ({ source, createSource }: Mount): Promise<boolean> => {
  await checkBindSource(source);
  const exists = existsSync(source);
  if (exists || createSource) return exists;
  const reason = `bind source path does not exist: ${source}`;
  throw fieldError("invalid", 'invalid mount config for type "bind"', reason, "Create it on the node, or use a volume");
};

/** Records the time and the owner, by which the scheduler chooses among the copies of several nodes. */
export const recordUse = ({ dir, onChange }: TaskVolumesOptions, name: string, task: Task): void => {
  const folder = join(dir, name);
  // The server of a mounted filesystem may be down.
  if (isMounted(folder)) return;
  markUsed(folder);
  const spec = readSpec(folder);
  if (spec === undefined) return;
  const before = spec.owners ?? [];
  const owners = withOwner(before, name, task);
  // The next scan reports the time. A task that restarts without managers must not wait for a report.
  if (owners === before) return;
  writeSpec(folder, { ...spec, owners });
  onChange(name);
};

/** Like `recordUse`, for a task that goes on anyway. After a failure the time of its start counts, as after a crash. */
export const noteUse = (options: TaskVolumesOptions, name: string, task: Task): void => {
  try {
    recordUse(options, name, task);
  } catch (error) {
    options.logger.warn("failed to record the use of a volume", { name, error });
  }
};

export const notePlace = ({ dir, onChange }: TaskVolumesOptions, name: string): void => {
  if (!isMounted(join(dir, name)) && recordPlace(join(dir, name))) onChange(name);
};

/** A task must not write without the record, or an older copy could later count as the newest. */
const beginUse = (options: TaskVolumesOptions, name: string, task: Task): void => {
  try {
    notePlace(options, name);
    (writtenVolumes(task).includes(name) ? recordUse : noteUse)(options, name, task);
  } catch (error) {
    const reason = `failed to record the use of ${name}: ${TswarmError.from(error).message}`;
    throw fieldError("conflict", "volume", reason, `Make room in ${options.dir}, or repair that disk`);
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

const arrivedError = (name: string, folder: string): TswarmError =>
  fieldError(
    "conflict",
    "volume",
    `the files of ${name} are in ${filesPath(folder, {})}, and not on its device`,
    `Remove its driver options. Or copy the files to the device, and then run tsctl volume rm --force ${name}`,
  );

const inContainerError = (name: string): TswarmError =>
  fieldError(
    "conflict",
    "volume",
    `the files of ${name} are still in the container of its replica`,
    "Replace that once: tsctl service update --force SERVICE",
  );

const sameNameError = ({ source, hostPath }: DataMount, other: string): TswarmError =>
  fieldError(
    "name_conflict",
    "volume",
    `${hostPath} and ${other} would both be volume ${source}`,
    "Rename one of them",
  );

/** Returns false if the filesystem was mounted already. */
const mountVolume = (path: string, options: DriverOptions): Promise<boolean> => {
  const folder = dirname(path);
  mkdirSync(folder, { recursive: true, mode: 0o755 });
  if (!existsSync(path)) mkdirSync(path, { mode: 0o755 });
  return mountFilesystem(path, options);
};

/** The container of 0.4.0 that still has the files of a volume. */
export const containerWith = (folder: string): ContainerFiles | undefined =>
  isMounted(folder) ? undefined : attempt(() => containerOf(readSpec(folder)));

/** Its methods create a volume if necessary, and return the path of its files. */
export class VolumeOpener {
  readonly #options: TaskVolumesOptions;
  readonly #onCreated: (name: string) => void;
  readonly #requireFiles: (name: string) => void;
  readonly #serverPaths: ServerPaths;
  readonly #turns = new KeyedMutex();

  constructor(options: TaskVolumesOptions, onCreated: (name: string) => void, guards: Guards) {
    this.#options = options;
    this.#onCreated = onCreated;
    this.#requireFiles = guards.requireFiles;
    this.#serverPaths = guards.serverPaths;
  }

  /** Several tasks may need a volume at the same time, and each waits for the one before. */
  inTurn<T>(name: string, work: (folder: string) => Promise<T>): Promise<T> {
    return this.#turns.run(name, async () => {
      // The name may come from a template, so the managers could not check it.
      checkVolumeName(name);
      const folder = join(this.#options.dir, name);
      await checkFilesystem(name, folder);
      return work(folder);
    });
  }

  /** @param isRepeated the container has had this mount before */
  named(mount: Mount, task: Task, image: ImageFolder | undefined, isRepeated: boolean): Promise<string> {
    return this.inTurn(mount.source, (folder) => {
      if (containerWith(folder) !== undefined) throw inContainerError(mount.source);
      return this.#open(mount, task, image, isRepeated);
    });
  }

  unnamed(mount: DataMount, task: Task, taskDir: string, image: ImageFolder | undefined): Promise<string> {
    return this.inTurn(mount.source, async (folder) => {
      this.#requireFiles(mount.source);
      const staging = stagingOf(taskDir, mount.source);
      const isNew = !isVolume(folder);
      mkdirSync(staging, { recursive: true });
      const isStaged = !isNew && (await stageRenewal(folder, staging, image, imageOf(task)));
      const path = await this.#open(mount, task, isStaged ? undefined : image, false);
      if (isNew && hasOwnFiles(folder)) await markPristine(folder, imageOf(task));
      return path;
    });
  }

  /** @param data the mount whose volume has these files, if they may be data */
  async bind(mount: Mount, data: DataMount | undefined, task: Task): Promise<void> {
    if (isDataBind(mount)) await this.#requireServer(mount.source);
    // Its files may be a part of another service's volume, whose task may start later.
    for (const path of data !== undefined || mayShowData(mount) ? pathsDownTo(mount.source) : []) {
      const name = bindVolumeName(path);
      if (!isVolumeName(name)) continue;
      await this.inTurn(name, async (folder) => {
        this.#requireFiles(name);
        if (hasOwnFiles(folder)) await this.#deliver(name, path);
      });
    }
    if (!(await hasSource(mount))) mkdirSync(mount.source, { recursive: true });
    if (data !== undefined) await this.inTurn(data.source, async () => this.recordBind(data, task));
  }

  /** For a container that exists already. */
  noteServers({ spec }: Task): void {
    for (const mount of spec!.container!.mounts) {
      const path = isDataBind(mount) ? mount.source : boundPath(mount.driverOpts);
      if (path !== "") this.#serverPaths.note(path);
    }
  }

  /** Records the source of a bind mount as a volume, if it has data of this node. */
  recordBind(mount: DataMount, task: Task): void {
    const { source: name, hostPath } = mount;
    if (isOnServer(hostPath) || !isFileOrFolder(hostPath)) return;
    const folder = join(this.#options.dir, name);
    const known = attempt(() => readSpec(folder))?.hostPath;
    if (known === undefined) this.#create(name, { ...newSpec(mount, task), ...placeAt(hostPath) });
    else if (known === resolve(hostPath)) beginUse(this.#options, name, task);
    else throw sameNameError(mount, known);
  }

  async #requireServer(hostPath: string): Promise<void> {
    await checkBindSource(hostPath);
    this.#serverPaths.require(hostPath);
  }

  #create(name: string, spec: VolumeSpec): void {
    writeSpec(join(this.#options.dir, name), spec);
    this.#onCreated(name);
    this.#options.onChange(name);
  }

  async #deliver(name: string, hostPath: string): Promise<void> {
    await checkBindSource(hostPath);
    for (const changed of await deliverFiles(this.#options.dir, name, hostPath)) this.#options.onChange(changed);
  }

  /** A mount with driver options would not see the files in the volume's folder: those of a move, a restore, a clone or earlier tasks. */
  async #takeArrival({ source: name, driverOpts }: Mount, folder: string): Promise<void> {
    if (!hasOptions(driverOpts) || isInMemory(driverOpts) || !hasOwnFiles(folder)) return;
    // Once tasks have used these options, their device has the later files.
    const isFirstUse = !existsSync(filesPath(folder, driverOpts));
    if (!hasArrived(folder) && (!isFirstUse || (await isEmpty(filesPath(folder, {}))))) return;
    const isPlain = (mount: Mount): boolean => mount.source === name && !hasOptions(mount.driverOpts);
    const isUsed = this.#options.tasks().some(({ spec }) => spec!.container!.mounts.some(isPlain));
    if (boundPath(driverOpts) === "" || isUsed) throw arrivedError(name, folder);
    await this.#deliver(name, boundPath(driverOpts));
  }

  async #open(mount: Mount, task: Task, image: ImageFolder | undefined, isRepeated: boolean): Promise<string> {
    const { dir, logger } = this.#options;
    const name = mount.source;
    const folder = join(dir, name);
    this.#requireFiles(name);
    await this.#takeArrival(mount, folder);
    const existing = usableSpec(folder, mount, logger);
    const driverOpts = hasOptions(mount.driverOpts) ? mount.driverOpts : (existing?.driverOpts ?? {});
    if (existing?.hostPath && !hasOptions(driverOpts) && !hasOwnFiles(folder)) return existing.hostPath;
    if (boundPath(driverOpts) !== "") await this.#requireServer(boundPath(driverOpts));
    const path = filesPath(folder, driverOpts);
    // crun would hang too, and keep other containers from being created.
    await checkFilesystem(name, path);
    if (hasOptions(driverOpts) || hasOwnFiles(folder)) {
      const isNew = hasOptions(driverOpts) && (await mountVolume(path, driverOpts));
      await fillIfEmpty(folder, path, isNew || !isRepeated ? image : undefined, isNew);
    } else await createFiles(folder, image, true);
    // Now it also sees the first files of a new disk.
    this.#requireFiles(name);
    if (existing === undefined) {
      this.#create(name, newSpec(mount, task));
      notePlace(this.#options, name);
    } else {
      // New options of a service apply to its new tasks and to later mounts without options. In Docker they would have
      // no effect. A volume with files of its own never gets options, so these files can't disappear.
      const hasNewOptions = !hasOwnFiles(folder) && !isDeepStrictEqual(driverOpts, existing.driverOpts);
      if (hasNewOptions) writeSpec(folder, { ...existing, driverOpts });
      beginUse(this.#options, name, task);
    }
    return path;
  }
}
