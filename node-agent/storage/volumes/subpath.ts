// Mounts a part of a volume for a moment, until the container that uses it was created. A path alone would not be safe:
// another container could replace one of its folders by a symbolic link that leads out of the volume.
import { fstatSync, mkdirSync, mkdtempSync, readdirSync, rmdirSync, unlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fieldError, TswarmError } from "#base/errors.ts";
import { closeFd } from "#base/linux/descriptors.ts";
import { openBelow } from "#base/linux/files.ts";
import {
  MNT_DETACH,
  MS_BIND,
  MS_NOSYMFOLLOW,
  MS_RDONLY,
  MS_REC,
  MS_REMOUNT,
  mount,
  UMOUNT_NOFOLLOW,
  umount,
} from "#base/linux/mount.ts";
import { isMounted } from "#base/linux/mount-table.ts";
import { runProgram } from "#base/linux/program.ts";
import { ANSWER_LIMIT_MS } from "#node-agent/storage/volumes/filesystem.ts";
import { DATA } from "#node-agent/storage/volumes/volume-folder.ts";

/** The mount points are in folders with this prefix, which is not possible for volumes. */
const PREFIX = ".subpath-";
const VIEW_PREFIX = ".view-";
const FOLDER = "folder";
/** In the snapshots and archives of a bind mount of one file, that file has this name too. */
export const SINGLE_FILE = ".tswarm-file";

/** Unmounts a part. Never deletes recursively, because that would delete the volume's files if it was still mounted. */
const release = (place: string): void => {
  for (const name of readdirSync(place)) {
    const path = join(place, name);
    if (isMounted(path)) umount(path, MNT_DETACH | UMOUNT_NOFOLLOW);
    if (name === FOLDER || name === DATA) rmdirSync(path);
    else unlinkSync(path);
  }
  rmdirSync(place);
};

/** Unmounts what an earlier agent process has left in the folder of all volumes. */
export const releaseSubpaths = (dir: string): void => {
  for (const name of readdirSync(dir))
    if (name.startsWith(PREFIX) || name.startsWith(VIEW_PREFIX)) release(join(dir, name));
};

const openPart = async (volume: string, files: string, subpath: string): Promise<number> => {
  // If the server of a network filesystem is down, only this program hangs. Afterwards the kernel has cached the path.
  await runProgram(`volume ${volume}`, ["/usr/bin/stat", join(files, subpath)], ANSWER_LIMIT_MS).catch((error) => {
    if (TswarmError.from(error).code === "unavailable") throw error;
  });
  const part = openBelow(files, subpath);
  if (part !== undefined) return part;
  throw fieldError("not_found", "subpath", `volume ${volume} has no ${subpath}`, "Create it in the volume first");
};

/**
 * Mounts `subpath` of a volume below `dir`, the folder of all volumes.
 * @param files the folder with the volume's files
 */
export const mountSubpath = async (
  dir: string,
  volume: string,
  files: string,
  subpath: string,
): Promise<{ readonly path: string; unmount(): void }> => {
  const part = await openPart(volume, files, subpath);
  const place = mkdtempSync(join(dir, PREFIX));
  try {
    const isFolder = fstatSync(part).isDirectory();
    const path = join(place, isFolder ? FOLDER : SINGLE_FILE);
    if (isFolder) mkdirSync(path);
    else writeFileSync(path, "");
    mount(`/proc/self/fd/${part}`, path, "", MS_BIND, "");
    return { path, unmount: () => release(place) };
  } catch (error) {
    release(place);
    throw error;
  } finally {
    closeFd(part);
  }
};

/**
 * Mounts `files` at `_data` of the returned folder, for a program that reads them as root. The kernel follows no symbolic links
 * there. The path is the same each time, so restic finds the snapshot before.
 */
export const mountView = (dir: string, volume: string, files: string): Disposable & { readonly path: string } => {
  const path = join(dir, `${VIEW_PREFIX}${volume}`.slice(0, 255));
  mkdirSync(join(path, DATA), { recursive: true });
  try {
    mount(files, join(path, DATA), "", MS_BIND | MS_REC, "");
    mount("", join(path, DATA), "", MS_REMOUNT | MS_BIND | MS_RDONLY | MS_NOSYMFOLLOW, "");
    return { path, [Symbol.dispose]: () => release(path) };
  } catch (error) {
    release(path);
    throw error;
  }
};
