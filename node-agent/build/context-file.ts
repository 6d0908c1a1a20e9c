// Reads files of a build's context. Somebody else may have made it, so it can have links to files of the host, devices and
// pipes in place of any file.
import { closeSync, constants, fstatSync, openSync, readFileSync } from "node:fs";
import { fieldError } from "#base/errors.ts";
import { closeFd } from "#base/linux/descriptors.ts";
import { SyscallError } from "#base/linux/errno.ts";
import { openInRoot } from "#base/linux/files.ts";

export const MAX_BYTES = 4 << 20;

/** Returns undefined if the context has no such file. Throws `invalid` if it is larger than 4 MiB. */
export const readContextFile = (context: string, path: string): Buffer | undefined => {
  const root = openSync(context, constants.O_RDONLY | constants.O_DIRECTORY);
  let file: number | undefined;
  try {
    file = openInRoot(root, path);
    const stat = fstatSync(file);
    if (!stat.isFile()) return undefined;
    if (stat.size <= MAX_BYTES) return readFileSync(`/proc/self/fd/${file}`);
    throw fieldError("invalid", path, `it has ${stat.size} bytes`, `Write at most ${MAX_BYTES}`);
  } catch (error) {
    if (error instanceof SyscallError) return undefined;
    throw error;
  } finally {
    if (file !== undefined) closeFd(file);
    closeSync(root);
  }
};
