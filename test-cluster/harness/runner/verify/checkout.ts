// The files of a working tree, and the record of the long tests that have passed on them.
import { execFileSync } from "node:child_process";
import { hash } from "node:crypto";
import { existsSync, globSync, mkdirSync, readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { writeFileDurably } from "#base/node/files.ts";
import type { LongTest } from "#test-cluster/harness/runner/verify/long-tests.ts";

const git = (root: string, ...args: string[]): string[] =>
  execFileSync("git", ["-C", root, ...args], { encoding: "utf8", stdio: "pipe" })
    .split("\0")
    .filter((file) => file !== "");

const untracked = (root: string): string[] => git(root, "ls-files", "-z", "--others", "--exclude-standard");

/** An unpacked archive of the sources has no repository. */
const filesOfArchive = (root: string): string[] =>
  globSync("**", { cwd: root, exclude: ["node_modules", "build", "dist"] }).filter((file) =>
    statSync(join(root, file)).isFile(),
  );

export const allFiles = (root: string): string[] => {
  if (!existsSync(join(root, ".git"))) return filesOfArchive(root).sort();
  return [...new Set([...git(root, "ls-files", "-z"), ...untracked(root)])]
    .filter((file) => existsSync(join(root, file)))
    .sort();
};

/** The files in which the working tree differs from the commit. A renamed file counts with both names. */
export const changedFiles = (root: string, since: string): string[] => {
  try {
    git(root, "rev-parse", "--verify", "--end-of-options", `${since}^{commit}`);
  } catch {
    throw new Error(
      `invalid SINCE=${since}: this repository has no such commit. Choose the last one before your change`,
    );
  }
  return [...git(root, "diff", "-z", "--name-only", "--no-renames", since, "--"), ...untracked(root)];
};

/** A digest of the command of a test, and of the names and contents of these files. */
export const fingerprint = (root: string, { command }: LongTest, files: readonly string[]): string =>
  hash(
    "sha256",
    JSON.stringify([command, files.toSorted().map((file) => [file, hash("sha256", readFileSync(join(root, file)))])]),
  );

/** The last run of each test that has passed, by its name. */
export type Passes = Readonly<Record<string, { readonly fingerprint: string; readonly minutes: number }>>;

export const PASSES = "build/verified.json";

export const readPasses = (root: string): Passes => {
  const path = join(root, PASSES);
  try {
    return existsSync(path) ? { ...JSON.parse(readFileSync(path, "utf8")) } : {};
  } catch (error) {
    throw new Error(`can't read ${PASSES}: ${(error as Error).message}. Remove it to run all tests again`);
  }
};

export const addPasses = (root: string, passes: Passes): void => {
  const path = join(root, PASSES);
  mkdirSync(dirname(path), { recursive: true });
  writeFileDurably(path, JSON.stringify({ ...readPasses(root), ...passes }, null, 2), 0o644);
};
