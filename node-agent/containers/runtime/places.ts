// Finds files of a container. Its processes can change them at any time, and its links must not lead to files of the host.
// So the kernel looks up folders with the container's root as "/" (openat2), and the last part of a path is only used below
// the descriptor of its folder, by calls that don't follow links.
import { constants, mkdirSync } from "node:fs";
import { posix } from "node:path";
import { fieldError } from "#base/errors.ts";
import { closeFd } from "#base/linux/descriptors.ts";
import { SyscallError } from "#base/linux/errno.ts";
import { openInRoot } from "#base/linux/files.ts";
import { type RawPath, rawPath } from "#base/node/file-names.ts";
import { DEAD_END, unlessMissing } from "#base/node/files.ts";

/** A path with which this process reaches what `name` is in an open folder. */
export const pathIn = (folder: number, name: string): RawPath => rawPath(`/proc/self/fd/${folder}/${name}`);

/** Returns undefined if the container has deleted or replaced the file meanwhile. */
export const unlessGone = <T>(look: () => T): T | undefined => unlessMissing(look, DEAD_END);

/** PATH_MAX (linux/limits.h). */
const MAX_LENGTH = 4_096;

/**
 * Throws `unsupported` for a path that no program can open. A container can nest folders without limit, and whoever visits them
 * needs a file descriptor for each.
 */
export const checkLength = (path: string): void => {
  if (path.length <= MAX_LENGTH) return;
  const reason = `${path.slice(0, 100)}… has more than ${MAX_LENGTH} characters`;
  throw fieldError("unsupported", "path", reason, "Remove this folder in the container");
};

/**
 * Opens a folder of the container, also if `path` is a link to it. Throws the SyscallErrors ENOENT and ENOTDIR.
 * @param root the container's root folder
 */
export const openFolder = (root: number, path: string): number =>
  openInRoot(root, posix.join("/", path), constants.O_DIRECTORY);

/** Like `openFolder`. Creates the folder if it does not exist, with those above it. */
export const makeFolder = (root: number, path: string): number => {
  try {
    return openFolder(root, path);
  } catch (error) {
    const whole = posix.join("/", path);
    if (whole === "/" || !(error instanceof SyscallError && error.code === "ENOENT")) throw error;
    const above = makeFolder(root, posix.dirname(whole));
    try {
      mkdirSync(pathIn(above, posix.basename(whole)), 0o755);
    } catch (cause) {
      if ((cause as NodeJS.ErrnoException).code !== "EEXIST") throw cause;
      throw fieldError("invalid", whole, "it is a link that leads to no folder", "Remove it first", cause);
    } finally {
      closeFd(above);
    }
    return openFolder(root, whole);
  }
};

/**
 * Calls `use` with a path to the file, folder or link at `path`. As in Docker, a slash at the end follows a link, and requires
 * that there is a folder.
 */
export const withPlace = async <T>(root: number, path: string, use: (path: RawPath) => Promise<T> | T): Promise<T> => {
  const whole = posix.join("/", path);
  const isFolder = whole === "/" || /\/\.?$/.test(path);
  const folder = openFolder(root, isFolder ? whole : posix.dirname(whole));
  try {
    return await use(pathIn(folder, isFolder ? "." : posix.basename(whole)));
  } finally {
    closeFd(folder);
  }
};
