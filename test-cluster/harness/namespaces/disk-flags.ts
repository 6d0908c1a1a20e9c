// Nodes of test clusters share the disk of this machine. How full it is must not change the results of tests.
import { statfsSync } from "node:fs";

/** Well below the agent's thresholds, because tests fill the disk further. */
const MOST_USED = 0.7;

/** Flags that make an agent ignore how full the disk of `dir` is, if that is necessary. Later flags override them. */
export const diskFlags = (dir: string): string[] => {
  const { blocks, bfree, bavail, files, ffree } = statfsSync(dir);
  const isFull = blocks - bfree > MOST_USED * (blocks - bfree + bavail) || files - ffree > MOST_USED * files;
  return isFull ? ["--image-gc-high=off", "--disk-warning=off"] : [];
};
