import { closeSync, fchmodSync, fsyncSync, openSync, readdirSync, readFileSync, renameSync, writeSync } from "node:fs";
import { dirname } from "node:path";

/** Returns undefined if `action` throws because a file does not exist. @param codes the errors that say so */
export const unlessMissing = <T>(action: () => T, codes: readonly string[] = ["ENOENT"]): T | undefined => {
  try {
    return action();
  } catch (error) {
    if (codes.includes((error as NodeJS.ErrnoException).code ?? "")) return undefined;
    throw error;
  }
};

/** Closes a descriptor of `openSync` after `use`, which must be synchronous. */
export const withFile = <T>(file: number, use: (file: number) => T): T => {
  try {
    return use(file);
  } finally {
    closeSync(file);
  }
};

/** The errors of a path that leads to no file, whatever its folders and links are. */
export const DEAD_END = ["ENOENT", "ENOTDIR", "ELOOP"] as const;

/** The names in a folder. None if it is missing. */
export const listFolder = (path: string): string[] => unlessMissing(() => readdirSync(path)) ?? [];

export const readTextIfExists = (path: string): string | undefined => unlessMissing(() => readFileSync(path, "utf8"));

/** Makes the names in a folder survive a power loss. */
export const syncFolder = (path: string): void => {
  // Windows, where tsctl runs too, can't sync a folder.
  if (process.platform === "win32") return;
  withFile(openSync(path, "r"), fsyncSync);
};

/** Replaces a file atomically, and so that it survives a power loss. */
export const writeFileDurably = (path: string, data: string | Uint8Array, mode = 0o600): void => {
  const temporary = `${path}.new`;
  withFile(openSync(temporary, "w", mode), (file) => {
    // If an interrupted write left the temporary file behind, `openSync` did not change its mode.
    fchmodSync(file, mode);
    const bytes = typeof data === "string" ? Buffer.from(data) : data;
    for (let at = 0; at < bytes.length;) at += writeSync(file, bytes, at);
    fsyncSync(file);
  });
  renameSync(temporary, path);
  syncFolder(dirname(path));
};
