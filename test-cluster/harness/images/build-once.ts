import { existsSync, mkdirSync, renameSync, rmSync } from "node:fs";

/** Gives a complete folder its name, unless another process has been faster. */
export const finishBuild = (unfinished: string, dir: string): void => {
  try {
    renameSync(unfinished, dir);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOTEMPTY") throw error;
    rmSync(unfinished, { recursive: true });
  }
};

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
    finishBuild(unfinished, dir);
  } finally {
    rmSync(unfinished, { recursive: true, force: true });
  }
};
