// What earlier runs of long tests have found on this machine.
import { mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { readTextIfExists, writeFileDurably } from "#base/node/files.ts";
import type { LongTest } from "#test-cluster/harness/runner/verify/long-tests.ts";

export type Usage = { readonly seconds: number; readonly cpuSeconds: number };

type CommitRecord = {
  /** By name: the result of each run, the latest last. */
  readonly tests: Record<string, ("passed" | "failed")[]>;
  /** By target of the Makefile: the time of all its runs. */
  readonly seconds: Record<string, number>;
};

export type Records = {
  readonly commits: Record<string, CommitRecord>;
  /** By name: the last run that has passed, on any commit. */
  readonly passes: Record<string, Usage & { readonly fingerprint: string }>;
  /** The tests whose last run has failed, on any commit. */
  failing: string[];
};

const RECORDS = "build/verify/results.json";

export const readRecords = (root: string): Records => {
  try {
    return { commits: {}, passes: {}, failing: [], ...JSON.parse(readTextIfExists(join(root, RECORDS)) ?? "{}") };
  } catch (error) {
    throw new Error(`can't read ${RECORDS}: ${(error as Error).message}. Remove it to run all tests again`);
  }
};

export const writeRecords = (root: string, records: Records): void => {
  const path = join(root, RECORDS);
  mkdirSync(dirname(path), { recursive: true });
  writeFileDurably(path, JSON.stringify(records, null, 2), 0o644);
};

/** A busy machine stretches the time of a test. Without a margin, each run would crowd the tests more than the last one. */
const MARGIN = 1.15;

/** Replaces the estimates of a test by what its last pass has used. */
export const asMeasured = (test: LongTest, { passes }: Records): LongTest => {
  const pass = passes[test.name];
  if (pass === undefined) return test;
  return { ...test, minutes: pass.seconds / 60, cores: (MARGIN * pass.cpuSeconds) / pass.seconds };
};
