// `make verify` names an owner for the clusters of each test, in TSWARM_TEST_OWNER. It is the path of a file that collects their CPU time.
import { appendFileSync, mkdirSync, rmSync } from "node:fs";
import { dirname } from "node:path";
import { readTextIfExists } from "#base/node/files.ts";

export const addCpuSecondsOfCluster = (owner: string, seconds: number): void => {
  mkdirSync(dirname(owner), { recursive: true });
  appendFileSync(owner, `${seconds}\n`);
};

/** Returns the sum for the clusters that were removed since the last call. */
export const takeCpuSecondsOfClusters = (owner: string): number => {
  const lines = readTextIfExists(owner)?.split("\n") ?? [];
  rmSync(owner, { force: true });
  return lines.reduce((sum, line) => sum + Number(line), 0);
};
