import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";

/** Total size of the files in a folder; 0 when it does not exist. Ignores files that are removed meanwhile. */
export const folderBytes = (dir: string): number => {
  const sizeOf = (name: string): number => statSync(join(dir, name), { throwIfNoEntry: false })?.size ?? 0;
  return attempt(() => readdirSync(dir).reduce((sum, name) => sum + sizeOf(name), 0)) ?? 0;
};
