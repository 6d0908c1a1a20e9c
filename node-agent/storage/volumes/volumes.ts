// The volumes of this node: files that outlive the tasks that use them, each volume in a folder `<dir>/<name>`.

import { randomBytes } from "node:crypto";
import { EventEmitter, once } from "node:events";
import {
  chmodSync,
  createReadStream,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  realpathSync,
  renameSync,
  rmSync,
} from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { attempt } from "#base/attempt.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { KeyedMutex } from "#base/flow-control/mutex.ts";
import { exchangePaths, syncFilesystem } from "#base/linux/files.ts";
import { sizesOf } from "#base/linux/folder-sizes.ts";
import { isMounted } from "#base/linux/mount-table.ts";
import { runProgram } from "#base/linux/program.ts";
import { removeFolders } from "#base/linux/remove-folders.ts";
import type { Logger } from "#base/log.ts";
import { checkArchive } from "#node-agent/storage/images/layers/tar-entries.ts";
import { type Moment, openMoment, type Reading } from "#node-agent/storage/volumes/backup/read-at-once.ts";
import { type RestoreOptions, type Restoring, restoreVolume } from "#node-agent/storage/volumes/backup/restore.ts";
import { type Saving, saveVolume } from "#node-agent/storage/volumes/backup/save.ts";
import { createChanges } from "#node-agent/storage/volumes/changes.ts";
import { checkFilesystem, unmountFilesystem } from "#node-agent/storage/volumes/filesystem.ts";
import { isEmpty } from "#node-agent/storage/volumes/image-files.ts";
import { Inventory } from "#node-agent/storage/volumes/inventory.ts";
import { createVolumeMoves, type VolumeMoves } from "#node-agent/storage/volumes/moves.ts";
import { createDiskRoom, freeBytesIn } from "#node-agent/storage/volumes/room.ts";
import { ServerPaths } from "#node-agent/storage/volumes/server-paths.ts";
import { createTaskVolumes, type TaskVolumes, usersOf } from "#node-agent/storage/volumes/task-volumes.ts";
import {
  checkVolumeName,
  createVolume,
  filesPath,
  hasOptions,
  hasOwnFiles,
  isVolume,
  lastUse,
  mountedFilesystems,
  REMOVED,
  readSpec,
  SPEC,
  type VolumeSpec,
  writeSpec,
} from "#node-agent/storage/volumes/volume-folder.ts";
import type { Guards, TaskVolumesOptions } from "#node-agent/storage/volumes/volume-opener.ts";
import { containerWith } from "#node-agent/storage/volumes/volume-opener.ts";
import { type CreateVolumeRequest, type Filter, Volume } from "#proto/gen/control.ts";
import type { AgentRestoreRequest } from "#proto/gen/dispatcher.ts";
import type { WatchVolumesResponse } from "#proto/gen/node.ts";
import type { BackupSnapshot, Task } from "#proto/gen/types.ts";
import { ownerName } from "#proto/model/backup.ts";
import { ANONYMOUS_LABEL } from "#proto/model/container-volumes.ts";
import { isInside } from "#proto/model/data.ts";
import { isVolumeName } from "#specs/container/mount-text.ts";

/** To link all files of a volume. */
const FOLDER_LIMIT_MS = 3_600_000;
const RELEASE_LIMIT_MS = 10_000;

export type Filling = {
  /** A tar archive. */
  readonly archive: AsyncIterable<Uint8Array>;
  /** Writes the files of the archive into a folder. It must replace existing files instead of changing them. */
  readonly unpack: (folder: string, archive: AsyncIterable<Uint8Array>) => Promise<void>;
  /** The volume may have files. Those that the archive lacks stay. */
  readonly force: boolean;
};

export type Volumes = TaskVolumes & {
  readonly inventory: Pick<Inventory, "records" | "onServers" | "candidates" | "scan" | "expect" | "isExpected">;
  readonly serverPaths: Pick<ServerPaths, "mountPoints">;
  /** Without the fields about this node. Of the filters, it applies only those for the name. */
  list(options: { readonly size: boolean; readonly filters?: readonly Filter[] }): Promise<Volume[]>;
  /** Gives up a volume whose files are missing. Throws `conflict` if they are back. */
  forget(name: string): Promise<void>;
  /** Returns an existing volume, unless other options are requested. */
  create(request: Pick<CreateVolumeRequest, "name" | "driverOpts" | "labels">): Promise<Volume>;
  /**
   * Gives a volume the files of an archive. They appear all at once, or not at all if something fails or the agent ends. That
   * is not possible if a task uses the volume, or if it is another filesystem. Then only a damaged or incomplete archive changes
   * nothing.
   * @throws TswarmError `conflict` if the volume must be empty and is not, or if somebody else changes it meanwhile
   */
  fill(volume: Pick<Volume, "name" | "mountpoint">, filling: Filling): Promise<void>;
  /** For an archive. Throws `not_found`, `conflict` or `exhausted`. */
  openMoment(reading: Reading): Promise<Moment>;
  readonly moves: VolumeMoves;
  save(saving: Saving): Promise<BackupSnapshot>;
  restore(request: AgentRestoreRequest, restoring: Restoring): Promise<void>;
  /** Deletes a volume. Throws `conflict` if a task uses it. */
  remove(name: string): Promise<void>;
  /** Reports each volume that is created or removed after this call. Ends with an error when `signal` is aborted. */
  watch(signal: AbortSignal): AsyncIterable<WatchVolumesResponse>;
};

/** For a filesystem that was mounted for a volume before any task used it. */
const UNUSED: VolumeSpec = { driverOpts: {}, labels: {}, createdAt: 0 };

const deleteFolder = (path: string, logger: Logger): void => {
  removeFolders(path).catch((error) => logger.error("failed to delete a removed volume", { path, error }));
};

const refuseIfUsed = (name: string, by: readonly Task[]): void => {
  const users = usersOf(name, by);
  if (users.length > 0)
    throw fieldError("conflict", "volume", `${name} is in use by ${users.join(", ")}`, "Remove the tasks first");
};

/** Receives the whole archive in `spare` and checks it, before the first file of the volume is changed. */
const fillInPlace = async (mountpoint: string, spare: string, { archive, unpack }: Filling): Promise<void> => {
  const path = join(spare, "archive");
  await writeFile(path, archive);
  await checkArchive(createReadStream(path));
  await unpack(mountpoint, createReadStream(path));
};

/** Prepares the new files in `spare`, and then puts that folder in the place of the volume's. */
const fillAtOnce = async (
  { dir, tasks }: TaskVolumesOptions,
  { name, mountpoint }: Pick<Volume, "name" | "mountpoint">,
  spare: string,
  { archive, unpack, force }: Filling,
): Promise<void> => {
  const usedAt = lastUse(join(dir, name));
  // Hard links need no space. The old files don't change, because unpacking replaces files and never writes to them.
  const copy = ["/bin/cp", "--archive", "--link", `${mountpoint}/.`, spare];
  await runProgram(`failed to copy the files of ${name}`, copy, FOLDER_LIMIT_MS);
  await unpack(spare, archive);
  await syncFilesystem(spare);
  // A task that has begun meanwhile would keep the old folder. The files of one that has ended again would be lost.
  refuseIfUsed(name, tasks());
  if (lastUse(join(dir, name)) !== usedAt)
    throw fieldError("conflict", "volume", `${name} was used or removed meanwhile`, "Try again");
  if (force) exchangePaths(spare, mountpoint);
  else renameSync(spare, mountpoint);
  await syncFilesystem(mountpoint);
};

const fillVolume = async (
  options: TaskVolumesOptions,
  volume: Pick<Volume, "name" | "mountpoint">,
  filling: Filling,
): Promise<void> => {
  const { dir, tasks, logger } = options;
  const { name, mountpoint } = volume;
  const remedy = "Choose another name. To add files and overwrite existing ones, use tsctl volume restore --force";
  const notEmpty = fieldError("conflict", "volume", `${name} is not empty`, remedy);
  if (containerWith(join(dir, name)) !== undefined) refuseIfUsed(name, tasks());
  if (!filling.force && !(await isEmpty(mountpoint))) throw notEmpty;
  const isInPlace =
    usersOf(name, tasks()).length > 0 || [join(dir, name), mountpoint].some(isMounted) || !isInside(mountpoint, dir);
  const spare = mkdtempSync(join(dir, REMOVED));
  try {
    await (isInPlace ? fillInPlace(mountpoint, spare, filling) : fillAtOnce(options, volume, spare, filling));
  } catch (error) {
    throw (error as NodeJS.ErrnoException).code === "ENOTEMPTY" ? notEmpty : error;
  } finally {
    deleteFolder(spare, logger);
  }
};

/** Creates or tidies the folder of all volumes. Returns its real path, by which the kernel lists mounts. */
const prepareFolder = ({ dir, logger }: TaskVolumesOptions): string => {
  // Containers can create programs with set-user-ID bits in volumes, which other users of the host must not run.
  mkdirSync(dir, { recursive: true });
  chmodSync(dir, 0o700);
  const real = realpathSync(dir);
  // The agent may have ended while it deleted a volume.
  for (const name of readdirSync(real)) if (name.startsWith(REMOVED)) deleteFolder(join(real, name), logger);
  return real;
};

const createTransfers = (
  given: Omit<RestoreOptions, "claimRoom"> & Pick<Tracking, "requireFiles"> & { runDir: string },
): Pick<Volumes, "openMoment" | "moves" | "save" | "restore"> => {
  const options = { ...given, claimRoom: createDiskRoom(() => freeBytesIn(given.dir)) };
  /** The work for a former leader may still be ending. */
  const turns = new KeyedMutex();
  const whenSaved = <T>([first, ...others]: readonly string[], work: () => Promise<T>): Promise<T> =>
    first === undefined ? work() : turns.run(`save ${first}`, () => whenSaved(others, work));
  return {
    openMoment: (reading) => whenSaved(reading.writers ? [reading.volume] : [], () => openMoment(options, reading)),
    moves: createVolumeMoves(options),
    save(saving) {
      const names = [saving, ...(saving.companions ?? [])].map(({ snapshot }) => snapshot.volume);
      // In one order, so that two backups can't wait for each other.
      return whenSaved(names.sort(), () => saveVolume(options, saving));
    },
    restore: (request, restoring) => turns.run(request.volume, () => restoreVolume(options, request, restoring)),
  };
};

const mountpointOf = (folder: string, { hostPath, driverOpts }: VolumeSpec): string =>
  hostPath && !hasOptions(driverOpts) && !hasOwnFiles(folder) ? hostPath : filesPath(folder, driverOpts);

/** Other filesystems and the folders of the host may be large or slow. */
const isMeasured = (dir: string, { driverOpts, mountpoint }: Volume): boolean =>
  !hasOptions(driverOpts) && isInside(mountpoint, dir);

const hasName = (filters: readonly Filter[], name: string): boolean => {
  const parts = filters.flatMap(({ key, values }) => (key === "name" ? values : []));
  return parts.length === 0 || parts.some((part) => name.includes(part));
};

type Tracking = Guards & { readonly inventory: Inventory; onChange(name: string): void };

/** Both functions update the inventory, and report what has changed. */
const openInventory = (dir: string, options: TaskVolumesOptions): Tracking => {
  const inventory = new Inventory(dir, options.dir, options.onChange);
  const onChange = (name: string): void => {
    // The name may come from a template.
    if (!isVolumeName(name)) return;
    inventory.refresh(name);
    options.onChange(name);
  };
  const serverPaths = new ServerPaths(`${options.dir}-on-servers`);
  return { inventory, onChange, serverPaths, requireFiles: (name) => inventory.requireFiles(name) };
};

const clearMissing = async (inventory: Inventory, dir: string, name: string): Promise<void> => {
  checkVolumeName(name);
  const folder = join(dir, name);
  await checkFilesystem(name, folder);
  // This also looks into a mounted disk.
  attempt(() => inventory.requireFiles(name));
  if (inventory.refresh(name)?.isMissing === false)
    throw fieldError("conflict", "volume", `the files of ${name} are back`, "Nothing is lost");
  // The next volume must have another identity.
  const spec = attempt(() => readSpec(folder));
  // A mount with the option `bind` does not create its device.
  if (spec?.hostPath && hasOptions(spec.driverOpts) && !existsSync(spec.hostPath))
    mkdirSync(spec.hostPath, { recursive: true });
  if (spec !== undefined && (hasOwnFiles(folder) || hasOptions(spec.driverOpts)))
    writeSpec(folder, { ...spec, createdAt: Date.now(), hostPath: undefined, disk: undefined, inode: undefined });
  else rmSync(join(folder, SPEC), { force: true });
  inventory.giveUp(name);
};

export const openVolumes = (options: TaskVolumesOptions): Volumes => {
  const { tasks, hasEnded, logger } = options;
  const dir = prepareFolder(options);

  const changes = createChanges();
  const { inventory, onChange, ...guards } = openInventory(dir, options);
  const { requireFiles, serverPaths } = guards;
  const ofTasks = createTaskVolumes({ ...options, dir, onChange }, (name) => changes.report(name, false), guards);
  /** Emits "release" when a task has released its volumes. */
  const releases = new EventEmitter();
  /** The names of the volumes that are being filled. */
  const filling = new Set<string>();

  const describe = async (name: string): Promise<Volume> => {
    const folder = join(dir, name);
    await checkFilesystem(name, folder);
    if (inventory.records.get(name)?.isMissing) requireFiles(name);
    const spec = readSpec(folder) ?? UNUSED;
    const { driverOpts, labels, createdAt, owners = [] } = spec;
    const mountpoint = mountpointOf(folder, spec);
    // The volumes that are not mounted by the agent are read to get their sizes.
    if (!hasOptions(driverOpts)) await checkFilesystem(name, mountpoint);
    const users = { tasks: usersOf(name, tasks()), owners: owners.map(ownerName) };
    return Volume.fromPartial({ name, driverOpts, labels, createdAt, mountpoint, ...users });
  };

  /** Like `describe`. If the volume is damaged, returns its name and the error. */
  const describeAnyway = async (name: string): Promise<Volume> => {
    try {
      return await describe(name);
    } catch (error) {
      return Volume.fromPartial({ name, tasks: usersOf(name, tasks()), error: TswarmError.from(error).message });
    }
  };

  const isStaying = ({ id }: Task): boolean => !hasEnded(id);
  /** For users who remove a container, and then its volumes. The managers don't wait until the node has unmounted them. */
  const untilUnused = async (name: string): Promise<void> => {
    const signal = AbortSignal.timeout(RELEASE_LIMIT_MS);
    while (usersOf(name, tasks()).length > 0 && !signal.aborted) {
      refuseIfUsed(name, tasks().filter(isStaying));
      await once(releases, "release", { signal }).catch(() => {});
    }
    refuseIfUsed(name, tasks());
  };
  const announce = (name: string, isRemoved: boolean): void => {
    if (isRemoved) inventory.forget(name);
    else inventory.adopt(name);
    changes.report(name, isRemoved);
    onChange(name);
  };

  return {
    ...ofTasks,
    async release(task) {
      await ofTasks.release(task);
      releases.emit("release");
    },
    inventory,
    serverPaths,
    watch: changes.watch,
    ...createTransfers({ dir, runDir: options.runDir, untilUnused, requireFiles, onChange: announce }),
    async forget(name) {
      await clearMissing(inventory, dir, name);
      onChange(name);
      if (!inventory.records.has(name)) changes.report(name, true);
    },
    async list({ size, filters = [] }) {
      const names = inventory.scan(inventory.candidates().filter((name) => hasName(filters, name)));
      const found = await Promise.all(names.map(describeAnyway));
      const sizes = await sizesOf(found.flatMap((each) => (size && isMeasured(dir, each) ? each.mountpoint : [])));
      return found.map((volume) => ({ ...volume, sizeBytes: sizes.get(volume.mountpoint) }));
    },
    async create({ name: wanted, driverOpts, labels }) {
      const name = wanted || randomBytes(32).toString("hex");
      checkVolumeName(name);
      const folder = join(dir, name);
      await checkFilesystem(name, folder);
      requireFiles(name);
      const existing = readSpec(folder);
      if (existing === undefined) {
        const all = wanted === "" ? { ...labels, [ANONYMOUS_LABEL]: "" } : labels;
        createVolume(folder, { driverOpts, labels: all, createdAt: Date.now() });
        announce(name, false);
      } else if (hasOptions(driverOpts) && !isDeepStrictEqual(existing.driverOpts, driverOpts))
        throw fieldError("name_conflict", "volume", `${name} exists with other options`, "Choose another name");
      serverPaths.forget(name);
      return describe(name);
    },
    async fill(volume, request) {
      // Each would begin with the old files, so those of the first archive would be lost.
      if (filling.has(volume.name))
        throw fieldError("conflict", "volume", `${volume.name} is being restored`, "Wait until that has ended");
      filling.add(volume.name);
      await fillVolume({ ...options, dir }, volume, request).finally(() => filling.delete(volume.name));
    },
    async remove(name) {
      checkVolumeName(name);
      const folder = join(dir, name);
      const mounted = [folder, filesPath(folder, {})].find(isMounted);
      if (mounted !== undefined)
        throw fieldError("conflict", "volume", `a filesystem is mounted at ${mounted}`, "Unmount it first");
      if (!isVolume(folder) && inventory.refresh(name)?.isMissing) return announce(name, true);
      if (!isVolume(folder))
        throw fieldError("not_found", "volume", `${name} is not on this node`, "See `tsctl volume ls`");
      await untilUnused(name);
      for (const path of mountedFilesystems(folder)) await unmountFilesystem(path);
      // A task may have begun to use it meanwhile.
      refuseIfUsed(name, tasks());
      const removed = mkdtempSync(join(dir, REMOVED));
      renameSync(folder, join(removed, name));
      announce(name, true);
      deleteFolder(removed, logger);
    },
  };
};
