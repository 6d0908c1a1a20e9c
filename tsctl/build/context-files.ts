// Selects the files of a build by its .dockerignore.
import { type Dirent, existsSync, readdirSync } from "node:fs";
import { join, sep } from "node:path";
import { fieldError } from "#base/errors.ts";
import { decodeBuildText } from "#specs/build-text.ts";
import { type IgnoreRule, ignoreRules, ignoreTest, mayHaveExceptions } from "#specs/dockerignore.ts";
import { fileReason } from "#tsctl/output/errors.ts";
import { readLocalFile } from "#tsctl/read-limited.ts";

const readOrExplain = <T>(path: string, read: (path: string) => T, remedy: string): T => {
  try {
    return read(path);
  } catch (cause) {
    throw fieldError("invalid", path, `can't read it: ${fileReason(cause)}`, remedy, cause);
  }
};

const rulesIn = (file: string): IgnoreRule[] => {
  if (!existsSync(file)) return [];
  const bytes = readOrExplain(file, readLocalFile, "Correct or remove it");
  return ignoreRules(decodeBuildText(bytes, file).replaceAll(sep, "/"), file);
};

const entriesIn = (folder: string): Dirent[] =>
  readOrExplain(
    folder,
    (path) => readdirSync(path, { withFileTypes: true }),
    "Check its permissions, or list it in .dockerignore",
  );

/**
 * Returns the paths of all files and folders that a build needs, relative to `folder`. Folders come before their contents.
 * @param dockerfile its path. An ignore file beside it replaces those of the folder
 */
export const contextFiles = (folder: string, dockerfile: string): string[] => {
  const own = `${dockerfile}.dockerignore`;
  const files = existsSync(own) ? [own] : [join(folder, ".dockerignore"), join(folder, ".containerignore")];
  const ofFiles = files.map(rulesIn);
  const [tests, rules] = [ofFiles.map(ignoreTest), ofFiles.flat()];
  const visit = (parent: string): string[] =>
    entriesIn(join(folder, parent)).flatMap((entry) => {
      const path = parent === "" ? entry.name : `${parent}/${entry.name}`;
      const isWanted = !tests.some((isIgnored) => isIgnored(path));
      const below = entry.isDirectory() && (isWanted || mayHaveExceptions(rules, path)) ? visit(path) : [];
      return isWanted || below.length > 0 ? [path, ...below] : [];
    });
  return visit("");
};
