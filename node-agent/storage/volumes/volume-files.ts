// Finds the files of a volume for programs that read them. Those of a bind mount, for example, are not in the volume's folder.

import { mkdirSync, readdirSync, renameSync, utimesSync } from "node:fs";
import { dirname, join } from "node:path";
import { fieldError, TswarmError } from "#base/errors.ts";
import { resolveBelow, syncFilesystem } from "#base/linux/files.ts";
import { isMounted, mountPoints } from "#base/linux/mount-table.ts";
import { checkBindSource, checkFilesystem } from "#node-agent/storage/volumes/filesystem.ts";
import { copyFolder } from "#node-agent/storage/volumes/rsync.ts";
import { mountSubpath, mountView, SINGLE_FILE } from "#node-agent/storage/volumes/subpath.ts";
import {
  type ContainerFiles,
  containerOf,
  filesPath,
  hasOptions,
  hasOwnFiles,
  hostPathOf,
  lastUse,
  readSpec,
  SPEC,
  writeSpec,
} from "#node-agent/storage/volumes/volume-folder.ts";

export type VolumeFiles = Disposable & {
  /** A folder. */
  readonly path: string;
  /** It is not `_data` of the volume's folder. */
  readonly isElsewhere: boolean;
  /** The volume is one file of the host, which is mounted in the folder as `SINGLE_FILE`. */
  readonly isFile: boolean;
};

const plain = (path: string, isElsewhere: boolean): VolumeFiles => ({
  path,
  isElsewhere,
  isFile: false,
  [Symbol.dispose]() {},
});

const refuseInnerMounts = (path: string): void => {
  const [inner] = mountPoints(`${path}/`);
  if (inner !== undefined)
    throw fieldError("conflict", "volume", `the filesystem at ${inner} would be left out`, "Unmount it");
};

const mounted = async (dir: string, name: string, root: string, path: string): Promise<VolumeFiles> => {
  const part = await mountSubpath(dir, name, root, path);
  const isFile = part.path.endsWith(SINGLE_FILE);
  return { path: isFile ? dirname(part.path) : part.path, isElsewhere: true, isFile, [Symbol.dispose]: part.unmount };
};

/** Without its image, a container has only the files that it has written. */
export const rootOf = ({ root, written }: ContainerFiles): string => (readdirSync(root).length > 0 ? root : written);

/**
 * Throws `not_found` if the node has no files of the volume, and `conflict` if some of them can't be read.
 * @param dir the folder of all volumes
 */
export const openFiles = async (dir: string, name: string): Promise<VolumeFiles> => {
  const folder = join(dir, name);
  const own = filesPath(folder, {});
  for (const path of [folder, own]) await checkFilesystem(name, path);
  const spec = readSpec(folder);
  const container = containerOf(spec);
  if (container !== undefined && resolveBelow(rootOf(container), container.path) !== undefined)
    return mounted(dir, name, rootOf(container), container.path);
  if (hasOwnFiles(folder)) {
    refuseInnerMounts(own);
    return plain(own, false);
  }
  const hostPath = hostPathOf(spec);
  if (hostPath !== "") {
    await checkBindSource(hostPath);
    refuseInnerMounts(hostPath);
    return mounted(dir, name, "/", hostPath);
  }
  if (spec === undefined || !hasOptions(spec.driverOpts))
    throw fieldError("not_found", "volume", `the node has no files of ${name}`, "See `tsctl volume inspect`");
  const path = filesPath(folder, spec.driverOpts);
  if (!isMounted(path)) throw fieldError("conflict", "volume", `${name} is not mounted`, "Start a task that uses it");
  await checkFilesystem(name, path);
  return plain(path, true);
};

/** A folder like that of a volume with files of its own. @param files the path from `openFiles` */
export const viewForMove = (dir: string, name: string, files: string): Disposable & { readonly path: string } => {
  const folder = join(dir, name);
  const spec = readSpec(folder)!;
  const { labels, createdAt, owners = [] } = spec;
  using cleanup = new DisposableStack();
  // A backup may have its own view meanwhile.
  const { path } = cleanup.use(mountView(dir, `.${name}`, files));
  writeSpec(path, { driverOpts: {}, labels, createdAt, owners, origin: hostPathOf(spec) || undefined });
  const usedAt = new Date(lastUse(folder));
  utimesSync(join(path, SPEC), usedAt, usedAt);
  return Object.assign(cleanup.move(), { path });
};

/**
 * Makes a folder equal to another one, on the disk. It can be repeated after a crash.
 * @param spare a folder that will be deleted. Its files are linked if they are the same, which needs no room
 */
export const replaceFiles = async (from: string, to: string, spare?: string): Promise<void> => {
  mkdirSync(to, { recursive: true });
  const problem = await copyFolder(from, to, new AbortController().signal, spare);
  if (problem !== "") throw new TswarmError("internal", problem);
  await syncFilesystem(to);
};

/** Gives a volume whose files are elsewhere a copy of them, whole or not at all. */
export const copyIntoVolume = async (dir: string, name: string): Promise<void> => {
  using files = await openFiles(dir, name);
  const partial = join(dir, name, "_new");
  await replaceFiles(files.path, partial);
  renameSync(partial, filesPath(join(dir, name), {}));
};
