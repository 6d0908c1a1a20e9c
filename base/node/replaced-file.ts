// Atomic replacement of small files that change often. The files are complete after a crash of the process, but a power
// loss can leave an empty one. Use `writeFileDurably` for files that must survive that.
//
// Renaming a file over an existing one makes ext4 flush the data immediately (mount option auto_da_alloc), which takes
// a millisecond or more. So the old file is removed before the new one gets its name.
import { readFileSync, renameSync, rmSync, unlinkSync, writeFileSync } from "node:fs";
import { unlessMissing } from "#base/node/files.ts";

/** The path of a complete new version, before it is renamed to `path`. */
const pending = (path: string): string => `${path}.new`;

/** At any time during the replacement, `readReplacedFile` returns either the old content or the new one. */
export const replaceFile = (path: string, data: Uint8Array): void => {
  try {
    writeFileSync(`${path}.part`, data, { mode: 0o600 });
    renameSync(`${path}.part`, pending(path));
  } catch (error) {
    // It would take the last free space of a full disk.
    rmSync(`${path}.part`, { force: true });
    throw error;
  }
  unlessMissing(() => unlinkSync(path));
  renameSync(pending(path), path);
};

/** Returns undefined if the file does not exist. */
export const readReplacedFile = (path: string): Buffer | undefined =>
  // The pending version exists if a replacement was interrupted. It is the newer one.
  unlessMissing(() => readFileSync(pending(path))) ?? unlessMissing(() => readFileSync(path));

export const removeReplacedFile = (path: string): void => {
  for (const name of [path, pending(path), `${path}.part`]) rmSync(name, { force: true });
};
