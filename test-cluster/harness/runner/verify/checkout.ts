// The files and commits of a checkout.
import { execFileSync } from "node:child_process";
import { hash } from "node:crypto";
import { existsSync, globSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import type { LongTest } from "#test-cluster/harness/runner/verify/long-tests.ts";

/** Under sudo, an optional update of the index would make root its owner. */
export const git = (root: string, args: readonly string[], variables: Readonly<Record<string, string>> = {}): string =>
  execFileSync("git", ["--no-optional-locks", "-C", root, ...args], {
    encoding: "utf8",
    stdio: "pipe",
    env: { ...process.env, ...variables },
  }).trimEnd();

const listFiles = (root: string, ...args: string[]): string[] =>
  git(root, args)
    .split("\0")
    .filter((file) => file !== "");

const untracked = (root: string): string[] => listFiles(root, "ls-files", "-z", "--others", "--exclude-standard");

/** An unpacked archive of the sources has no repository. */
const filesOfArchive = (root: string): string[] =>
  globSync("**", { cwd: root, exclude: ["node_modules", "build", "dist"] }).filter((file) =>
    statSync(join(root, file)).isFile(),
  );

export const allFiles = (root: string): string[] => {
  if (!existsSync(join(root, ".git"))) return filesOfArchive(root).sort();
  return [...new Set([...listFiles(root, "ls-files", "-z"), ...untracked(root)])]
    .filter((file) => existsSync(join(root, file)))
    .sort();
};

/** @param variable the variable of the Makefile that has named the commit */
export const resolveCommit = (root: string, name: string, variable: string): string => {
  try {
    return git(root, ["rev-parse", "--verify", "--end-of-options", `${name}^{commit}`]);
  } catch {
    throw new Error(`invalid ${variable}=${name}: this repository has no such commit. Choose one from \`git log\``);
  }
};

/** The files in which the working tree differs from the commit. A renamed file counts with both names. */
export const changedFiles = (root: string, commit: string): string[] => [
  ...listFiles(root, "diff", "-z", "--name-only", "--no-renames", commit, "--"),
  ...untracked(root),
];

/** A digest of the command of a test, and of the names and contents of these files. */
export const fingerprint = (root: string, { command }: LongTest, files: readonly string[]): string =>
  hash(
    "sha256",
    JSON.stringify([command, files.toSorted().map((file) => [file, hash("sha256", readFileSync(join(root, file)))])]),
  );
