import { lstatSync, mkdirSync } from "node:fs";
import { join } from "node:path";

/**
 * Returns this user's folder for tsctl in a temporary folder, and creates it if necessary. Returns undefined if that fails, or
 * if other users have access to it.
 */
export const privateFolder = (parent: string): string | undefined => {
  const uid = process.geteuid?.();
  const path = join(parent, `tsctl-${uid ?? "user"}`);
  try {
    if (lstatSync(path, { throwIfNoEntry: false }) === undefined) mkdirSync(path, { mode: 0o700 });
    const found = lstatSync(path);
    // Windows has no such ids, but a temporary folder for each user.
    const isPrivate = uid === undefined || (found.uid === uid && (found.mode & 0o077) === 0);
    return found.isDirectory() && isPrivate ? path : undefined;
  } catch {
    return undefined;
  }
};
