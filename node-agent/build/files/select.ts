// Finds the files that a COPY or a mount reads, and computes their digest.
import { createHash } from "node:crypto";
import { fieldError } from "#base/errors.ts";
import type { Selection } from "#node-agent/build/plan/steps.ts";
import { createTimeSharing } from "#node-agent/storage/container-files/small-files.ts";
import { type IgnoreRule, ignoreRules, ignoreTest, mayHaveExceptions, nameTest } from "#specs/dockerignore.ts";
import { digestOfContent } from "./contents.ts";
import { below, type Entry, isFolder, nameOf, resolvePath, type Tree } from "./tree.ts";

/** A file or folder that a source names. `inside` has folders before their contents, with paths relative to it. */
export type Match = { readonly name: string; readonly entry: Entry; readonly inside: readonly [string, Entry][] };

/** Lists what the rules leave of a folder. */
export const listFolder = async (tree: Tree, top: string, rules: readonly IgnoreRule[]): Promise<Match["inside"]> => {
  const [isIgnored, shareTime] = [ignoreTest(rules), createTimeSharing()];
  const found: [string, Entry][] = [];
  const visit = async (folder: string, relative: string): Promise<void> => {
    for (const name of tree.names(folder)) {
      await shareTime();
      const [path, own] = [below(folder, name), below(relative, name)];
      const entry = tree.get(path);
      if (entry === undefined) continue;
      const isWanted = !isIgnored(own);
      const length = found.push([own, isWanted ? entry : { ...entry, isImplied: true }]);
      if (isFolder(entry) && (isWanted || mayHaveExceptions(rules, own))) await visit(path, own);
      if (!isWanted && found.length === length) found.pop();
    }
  };
  await visit(top, "");
  return found;
};

/** The paths that match a pattern. Only links before the first wildcard are followed on the way. */
const expandPattern = (tree: Tree, pattern: string): string[] => {
  const parts = pattern.split("/");
  const fixed = parts.splice(
    0,
    parts.findIndex((part) => /[*?[]/.test(part.replace(/\\./gs, ""))),
  );
  const matchesOf = (folders: readonly string[], part: string): string[] => {
    const isMatch = nameTest(part);
    const paths = folders.flatMap((folder) =>
      tree
        .names(folder)
        .filter(isMatch)
        .map((name) => below(folder, name)),
    );
    return paths.filter((path) => tree.get(path) !== undefined);
  };
  return parts.reduce(matchesOf, [resolvePath(tree, fixed.join("/"))]);
};

/**
 * Throws `invalid` if a path without wildcards does not exist.
 * @param where completes "file not found in …"
 */
export const select = async (tree: Tree, selection: Selection, where: string): Promise<Match[]> => {
  const { path, hasWildcards, only } = selection;
  const missing = (name: string): Error =>
    fieldError("invalid", "dockerfile", `file not found in ${where}: "/${name}"`, "Check the path");
  const excludes = ignoreRules(selection.excludes.join("\n"), "--exclude");
  const rules = only === undefined ? excludes : [...ignoreRules(`**\n!${only}`, "--parents"), ...excludes];
  const isExcluded = ignoreTest(excludes);
  const matches: Match[] = [];
  for (const found of hasWildcards ? expandPattern(tree, path) : [path]) {
    const [name, resolved] = [nameOf(found), resolvePath(tree, found)];
    const entry = tree.get(resolved);
    if (entry === undefined) throw missing(found);
    if ((hasWildcards || !isFolder(entry)) && isExcluded(name)) continue;
    matches.push({ name, entry, inside: isFolder(entry) ? await listFolder(tree, resolved, rules) : [] });
  }
  const isRequired = only !== undefined && !hasWildcards && !/[*?[]/.test(only);
  if (isRequired && matches[0]?.inside.length === 0 && excludes.length === 0) throw missing(below(path, only));
  return matches;
};

/** Covers all that a copy keeps, except for times. */
export const digestOfMatches = async (matches: readonly Match[], signal: AbortSignal): Promise<string> => {
  const [hash, shareTime] = [createHash("sha256"), createTimeSharing()];
  for (const { name, entry, inside } of matches) {
    const firstNames = new Map<string, string>();
    for (const [path, file] of [[`/${name}`, entry] as const, ...inside]) {
      await shareTime();
      const { type, mode, uid, gid, linkname, devmajor, devminor, xattrs, isImplied, inode, size, content } = file;
      const digest = size ? (content!.digest ?? (await digestOfContent(file, "sha256", signal))) : "";
      const first = inode && firstNames.getOrInsert(inode, path);
      const rest = [linkname, devmajor, devminor, xattrs, isImplied, first === path ? undefined : first];
      hash.update(JSON.stringify([path, type, mode, uid, gid, digest, ...rest]));
    }
  }
  return hash.digest("hex");
};
