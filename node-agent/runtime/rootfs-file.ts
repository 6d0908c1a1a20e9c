// Reads files of an image or container safely: its symbolic links can't lead to files of the host.
import { closeSync, fstatSync, openSync } from "node:fs";
import { fieldError } from "#base/errors.ts";
import { closeFd } from "#base/linux/descriptors.ts";
import { SyscallError } from "#base/linux/errno.ts";
import { openInRoot } from "#base/linux/files.ts";
import { readContainerFile } from "./container-file.ts";

const MAX_BYTES = 4 << 20;

/**
 * Reads a regular file below `root`, which may also be "/proc/<pid>/root". Returns "" when the file does not exist.
 * Throws `invalid` when it is larger than 4 MiB.
 */
export const readRootfsFile = (root: string, path: string): string => {
  const dir = openSync(root, "r");
  let fd: number | undefined;
  try {
    fd = openInRoot(dir, path);
    const { size } = fstatSync(fd);
    if (!fstatSync(fd).isFile()) return "";
    if (size > MAX_BYTES)
      throw fieldError(
        "invalid",
        "image",
        `its ${path} has ${size} bytes`,
        `Use an image where it has at most ${MAX_BYTES}`,
      );
    return readContainerFile(`/proc/self/fd/${fd}`, MAX_BYTES).toString();
  } catch (e) {
    if (e instanceof SyscallError && ["ENOENT", "ENOTDIR", "ELOOP"].includes(e.code)) return "";
    throw e;
  } finally {
    if (fd !== undefined) closeFd(fd);
    closeSync(dir);
  }
};
