// The directory in which conmon writes the exit codes of containers. It has a filesystem of its own. Otherwise exit codes
// would be lost while other programs have filled /run, and jobs that have succeeded would run again.
import { mkdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { MNT_DETACH, MS_NODEV, MS_NOEXEC, MS_NOSUID, mount, UMOUNT_NOFOLLOW, umount } from "#base/linux/mount.ts";

/** Enough for 16,000 exit codes of containers that were not removed yet. It only takes the memory that they need. */
const SIZE = "64m";

const isMountPoint = (path: string): boolean => statSync(path).dev !== statSync(dirname(path)).dev;

/** Creates the directory if necessary. Throws `unavailable` if conmon could not write an exit code there. */
export const openExitDir = (path: string): void => {
  const trial = join(path, ".trial");
  try {
    mkdirSync(path, { recursive: true, mode: 0o700 });
    if (!isMountPoint(path)) mount("tswarm", path, "tmpfs", MS_NOSUID | MS_NODEV | MS_NOEXEC, `mode=700,size=${SIZE}`);
    writeFileSync(trial, "0");
  } catch (cause) {
    throw new TswarmError("unavailable", `failed to write to ${path}: ${TswarmError.from(cause).message}`, { cause });
  } finally {
    rmSync(trial, { force: true });
  }
};

export const removeExitDir = (path: string): void => {
  if (statSync(path, { throwIfNoEntry: false }) && isMountPoint(path)) umount(path, MNT_DETACH | UMOUNT_NOFOLLOW);
  rmSync(path, { recursive: true, force: true });
};
