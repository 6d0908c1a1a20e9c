// What is stored about earlier versions, and how today's code is compared with it.
import { readFileSync } from "node:fs";
import { join } from "node:path";

const TESTDATA = join(import.meta.dirname, "testdata");

const RECORD_COMMAND = "node test-cluster/release/compatibility/record.ts";

/** proto/v1 of the latest release. */
export const RELEASED_PROTOS: string = join(TESTDATA, "latest");

/** Everything that is offered to programs, one item in each line. */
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
  describeMissing(
    stored,
    current,
    "These were removed, but programs may use them. Restore them, or delete their lines and add the step to the changelog:",
  );

/** Undefined if nothing was added. */
export const describeAdditions = (stored: readonly string[], current: readonly string[]): string | undefined =>
  describeMissing(current, stored, `These are new. To protect them, run: ${RECORD_COMMAND}`);
