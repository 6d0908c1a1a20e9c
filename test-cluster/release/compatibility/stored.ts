// What is stored about earlier versions, and how today's code is compared with it.
import { readFileSync } from "node:fs";
import { join } from "node:path";

const TESTDATA = join(import.meta.dirname, "testdata");

export const RECORD_COMMAND = "node test-cluster/release/compatibility/record.ts";

/** A copy of proto/v1. Those of formats never change, and `record.ts` renews "latest". */
export const baselineFolder = (name: `format-${number}` | "latest"): string => join(TESTDATA, name);

/** Everything that any version has offered to programs, one item in each line. */
export const LIST_PATH = join(TESTDATA, "offered.txt");

export const readList = (path: string): string[] =>
  readFileSync(path, "utf8")
    .split("\n")
    .filter((line) => line !== "");

/** The text of a list with all stored and all current items. */
export const grownList = (stored: readonly string[], current: readonly string[]): string =>
  [...new Set([...stored, ...current])]
    .sort()
    .map((item) => `${item}\n`)
    .join("");

const describeMissing = (items: readonly string[], from: readonly string[], heading: string): string | undefined => {
  const present = new Set(from);
  const missing = items.filter((item) => !present.has(item));
  return missing.length === 0 ? undefined : [heading, ...missing].join("\n  ");
};

/** Undefined if nothing was removed. */
export const describeRemovals = (stored: readonly string[], current: readonly string[]): string | undefined =>
  describeMissing(stored, current, "These were removed, but programs may use them. Restore them, hidden if you like:");

/** Undefined if nothing was added. */
export const describeAdditions = (stored: readonly string[], current: readonly string[]): string | undefined =>
  describeMissing(current, stored, `These are new. To keep them in all later versions, run: ${RECORD_COMMAND}`);
