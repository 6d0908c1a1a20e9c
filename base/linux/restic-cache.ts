// A cache for one run of restic. Without one, restic makes several requests for each folder of a snapshot. One that outlived
// its run would grow unnoticed, and would hide damage of the repository from checks.

import { closeSync, lstatSync, mkdtempSync, openSync, readdirSync, statfsSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";
import { lockDescriptor } from "#base/linux/files.ts";
import { removeFolders } from "#base/linux/remove-folders.ts";

/** /tmp may be in memory. */
const PARENT = "/var/tmp";
const PREFIX = "tswarm-restic-";
/** restic fails if it can't write to its cache. */
const LEAST_FREE_BYTES = 1 << 30;
/** A new folder is not locked yet. */
const NEW_MS = 60_000;

const lock = (path: string, held: DisposableStack | AsyncDisposableStack): boolean =>
  lockDescriptor(held.adopt(openSync(path, "r"), closeSync), path);

const isAbandoned = (path: string): boolean => {
  using held = new DisposableStack();
  const stats = lstatSync(path);
  return (
    stats.isDirectory() && stats.uid === process.geteuid!() && Date.now() - stats.mtimeMs > NEW_MS && lock(path, held)
  );
};

/** What stays is tried again by the next run. */
const remove = (...paths: readonly string[]): Promise<void> => removeFolders(...paths).catch(() => {});

/** Returns a folder that lasts until `held` is disposed, or undefined if the disk has no room. Removes those of killed processes. */
export const temporaryCache = async (held: AsyncDisposableStack, parent = PARENT): Promise<string | undefined> => {
  const others = (attempt(() => readdirSync(parent)) ?? []).filter((name) => name.startsWith(PREFIX));
  await remove(...others.map((name) => join(parent, name)).filter((path) => attempt(() => isAbandoned(path))));
  return attempt(() => {
    const { bavail, bsize } = statfsSync(parent);
    if (bavail * bsize < LEAST_FREE_BYTES) return undefined;
    const path = held.adopt(mkdtempSync(join(parent, PREFIX)), remove);
    lock(path, held);
    return path;
  });
};
