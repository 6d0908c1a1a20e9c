import { existsSync, mkdirSync, renameSync, rmSync } from "node:fs";

/**
 * Lets `build` fill a folder, unless `dir` exists. The folder gets the name `dir` only when it is complete. Processes may
 * do this at the same time: all of them then use the result of the one that finishes first.
 */
export const buildOnce = (dir: string, build: (unfinished: string) => void): void => {
  if (existsSync(dir)) return;
  const unfinished = `${dir}.${process.pid}`;
  try {
    mkdirSync(unfinished, { recursive: true });
    build(unfinished);
    try {
      renameSync(unfinished, dir);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOTEMPTY") throw error;
    }
  } finally {
    rmSync(unfinished, { recursive: true, force: true });
  }
};
