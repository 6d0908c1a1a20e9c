// With BuildKit, `COPY yarn.lock* ./` copies a file only if it is there. buildah fails if none of the sources matches.
import { closeSync, constants, openSync } from "node:fs";
import { posix } from "node:path";
import { type Copy, type Instruction, Keyword } from "dockerfile-ast";
import { closeFd } from "#base/linux/descriptors.ts";
import { namesIn } from "#base/node/file-names.ts";
import { openFolder, pathIn, unlessGone } from "#node-agent/containers/runtime/places.ts";
import { ignoreTest } from "#specs/dockerignore.ts";

/** Returns the names in a folder of the context. */
export type ListFolder = (path: string) => readonly string[];

export const listContext = (context: string, path: string): string[] => {
  const root = openSync(context, constants.O_DIRECTORY);
  let folder: number | undefined;
  try {
    folder = unlessGone(() => openFolder(root, path));
    return folder === undefined ? [] : namesIn(pathIn(folder, "."));
  } finally {
    if (folder !== undefined) closeFd(folder);
    closeSync(root);
  }
};

const WILDCARD = /[*?[]/;

/** False if that is not certain: with variables, quotes, or wildcards in folders. */
const matchesNothing = (source: string, list: ListFolder): boolean => {
  const [folder, pattern] = [posix.dirname(source), posix.basename(source)];
  if (/[$"'\\]/.test(source) || source === "[" || WILDCARD.test(folder) || !WILDCARD.test(pattern)) return false;
  return !list(folder).some(ignoreTest([{ pattern, isException: false, place: "COPY" }]));
};

/** Whether it is a COPY from the context, in one line, whose sources are all patterns without a match. */
export const copiesNothing = (instruction: Instruction, list: ListFolder): boolean => {
  const { start, end } = instruction.getRange();
  if (instruction.getKeyword() !== Keyword.COPY || start.line !== end.line) return false;
  if ((instruction as Copy).getFlags().some((flag) => flag.getName() === "from")) return false;
  const sources = instruction.getArguments().slice(0, -1);
  return sources.length > 0 && sources.every((source) => matchesNothing(source.getValue(), list));
};
