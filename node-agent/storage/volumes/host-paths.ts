// The volumes of bind mounts. Their files are in a folder or file of the host, which tswarm never deletes. A move or restore
// leaves the files in `_data`, as for any volume, and the next task puts them in their place.

import { existsSync, mkdirSync, mkdtempSync, opendirSync, realpathSync, renameSync, statSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { fieldError } from "#base/errors.ts";
import { syncFilesystem } from "#base/linux/files.ts";
import { mountPoints, mountsOfTypes } from "#base/linux/mount-table.ts";
import { runProgram } from "#base/linux/program.ts";
import { removeFolders } from "#base/linux/remove-folders.ts";
import { listFolder, syncFolder } from "#base/node/files.ts";
import { checkBindSource } from "#node-agent/storage/volumes/filesystem.ts";
import { COPY_LIMIT_MS, isEmpty } from "#node-agent/storage/volumes/image-files.ts";
import { SINGLE_FILE } from "#node-agent/storage/volumes/subpath.ts";
import { copyIntoVolume, replaceFiles } from "#node-agent/storage/volumes/volume-files.ts";
import {
  filesPath,
  hasOptions,
  hasOwnFiles,
  hostPathOf,
  REMOVED,
  readSpec,
  type VolumeSpec,
  writeSpec,
} from "#node-agent/storage/volumes/volume-folder.ts";
import { formerName } from "#proto/model/backup.ts";
import { boundPath, isInside, isNetworkType } from "#proto/model/data.ts";

/** Where the host has mounted filesystems of servers. */
export const networkMounts = (): string[] => mountsOfTypes(isNetworkType);

/** Decides as the scheduler does, so links are not followed. */
export const isOnServer = (path: string): boolean => networkMounts().some((point) => isInside(path, point));

/** Sockets and devices hold no data. */
export const isFileOrFolder = (path: string): boolean => {
  const stats = statSync(path, { throwIfNoEntry: false });
  return stats !== undefined && (stats.isFile() || stats.isDirectory());
};

/** Filesystems reuse the numbers of inodes, but not all know the time of their creation. */
const inodeAt = (path: string): string => {
  const { birthtimeNs, ino } = statSync(path, { bigint: true });
  return String(birthtimeNs || ino);
};

/** Whether the path is as `mkdir` or `touch` leaves it. */
export const isBlank = (path: string): boolean => {
  const stats = statSync(path);
  if (!stats.isDirectory()) return stats.size === 0;
  using folder = opendirSync(path);
  return folder.readSync() === null;
};

/** The fields of a volume whose files are at this path. */
export const placeAt = (path: string): Pick<VolumeSpec, "hostPath" | "disk" | "inode"> => {
  const real = realpathSync(path);
  const [disk] = mountPoints("/")
    .filter((point) => isInside(real, point))
    .sort((a, b) => b.length - a.length);
  return { hostPath: resolve(path), disk, inode: inodeAt(path) };
};

/** Whether the host has the files of a bind mount. Without their disk, its folder is empty or outdated. */
export const hasHostFiles = ({ hostPath, disk }: Partial<VolumeSpec> = {}): boolean =>
  hostPath !== undefined &&
  (isOnServer(hostPath) || (existsSync(hostPath) && (disk === undefined || mountPoints(disk).includes(disk))));

/** Whether the path of the volume was created anew since its last task began. */
export const isRecreated = ({ hostPath, inode }: VolumeSpec): boolean =>
  inode !== undefined && inode !== inodeAt(hostPath!);

/** Records where the files of a volume are now: a disk may have been mounted there since. Returns whether that has changed. */
export const recordPlace = (folder: string): boolean => {
  const spec = readSpec(folder);
  // With a `hostPath`, the folder's own files would replace those of the host.
  if (spec === undefined || hasOwnFiles(folder)) return false;
  const path = hasOptions(spec.driverOpts) ? boundPath(spec.driverOpts) : (spec.hostPath ?? "");
  // A disk stays on record while it is unmounted, or a server covers it.
  if (resolve(path) === spec.hostPath && (isOnServer(path) || !hasHostFiles(spec))) return false;
  const isLocal = path !== "" && !isOnServer(path) && existsSync(path);
  const { hostPath, disk, inode } = isLocal ? placeAt(path) : {};
  if (hostPath === spec.hostPath && disk === spec.disk && inode === spec.inode) return false;
  writeSpec(folder, { ...spec, hostPath, disk, inode });
  return true;
};

const isOccupied = async (path: string): Promise<boolean> => {
  const stats = statSync(path, { throwIfNoEntry: false });
  return stats !== undefined && (stats.isDirectory() ? !(await isEmpty(path)) : !stats.isFile() || stats.size > 0);
};

/** Throws `conflict` if the files of this volume would replace others of the host. */
export const refuseOccupied = async (name: string, hostPath: string, remedy: string): Promise<void> => {
  await checkBindSource(hostPath);
  const reason = `the files of ${name} belong in ${hostPath}, where the node has others`;
  if (await isOccupied(hostPath)) throw fieldError("conflict", "volume", reason, remedy);
};

const putInPlace = async (files: string, hostPath: string): Promise<void> => {
  const single = join(files, SINGLE_FILE);
  if (!existsSync(single)) return replaceFiles(files, hostPath, files);
  mkdirSync(dirname(hostPath), { recursive: true });
  const command = ["/bin/cp", "--archive", "--no-target-directory", single, hostPath];
  await runProgram(`failed to write ${hostPath}`, command, COPY_LIMIT_MS);
  await syncFilesystem(dirname(hostPath));
};

/**
 * Puts the files that a move or restore has brought at their path. The volume that a restore has replaced gets those that were
 * there. Each step can be repeated after a crash.
 * @param dir the folder of all volumes
 * @returns the names of the volumes that have changed
 */
export const deliverFiles = async (dir: string, name: string, path: string): Promise<string[]> => {
  const [folder, hostPath] = [join(dir, name), resolve(path)];
  if (!hasOwnFiles(folder)) return [];
  const [spec, files] = [readSpec(folder)!, filesPath(folder, {})];
  const isReplaced = (other: string): boolean =>
    other !== name && formerName(other) === name && hostPathOf(readSpec(join(dir, other))) === hostPath;
  const replaced = listFolder(dir).filter(isReplaced);
  const isOwn = spec.hostPath === hostPath || replaced.length > 0;
  // A volume that was only created has nothing to deliver.
  if (isOwn || !(await isEmpty(files))) {
    const remedy = `Rename that path. To use its files instead: tsctl volume rm --force ${name}`;
    if (!isOwn) await refuseOccupied(name, hostPath, remedy);
    writeSpec(folder, { ...spec, hostPath });
    for (const other of replaced) {
      if (!hasOwnFiles(join(dir, other)) && existsSync(hostPath)) await copyIntoVolume(dir, other);
      const { labels, createdAt, owners = [] } = readSpec(join(dir, other))!;
      writeSpec(join(dir, other), { driverOpts: {}, labels, createdAt, owners });
    }
    await putInPlace(files, hostPath);
  } else if (!existsSync(hostPath)) mkdirSync(hostPath, { recursive: true });
  const removed = mkdtempSync(join(dir, REMOVED));
  renameSync(files, join(removed, name));
  syncFolder(folder);
  writeSpec(folder, { ...spec, ...placeAt(hostPath), origin: undefined });
  await removeFolders(removed);
  return [name, ...replaced];
};
