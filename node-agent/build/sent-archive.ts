// Reads a context that arrives as an archive, with its Dockerfile and its .dockerignore.
import { posix } from "node:path";
import { fieldError } from "#base/errors.ts";
import { createWriteGuard } from "#node-agent/storage/images/layers/write-guard.ts";
import type { BuildStart } from "#proto/gen/node.ts";
import { decodeBuildText } from "#specs/build-text.ts";
import { type IgnoreRule, ignoreRules, ignoreTest } from "#specs/dockerignore.ts";
import type { BuildCache } from "./cache.ts";
import { archiveTree } from "./files/archive-tree.ts";
import { readSmallFile, writeContents } from "./files/contents.ts";
import { listFolder } from "./files/select.ts";
import { Changes, type Tree } from "./files/tree.ts";

const DOCKERIGNORE = ".dockerignore";

/** Docker's clients silently misread UTF-16, and lines that end with CR. */
const isReadByClients = (bytes: Buffer): boolean => !bytes.includes(0) && !/\r[^\r\n]/.test(bytes.toString());

/** Clients of the classic builder have applied the rules, but always send these two files. */
const ignoredOfSent = (rules: readonly IgnoreRule[], dockerfile: string): IgnoreRule[] => {
  // What a backslash means depends on the client's system.
  const isIgnored = ignoreTest(rules.filter(({ pattern }) => !pattern.includes("\\")));
  const paths = [DOCKERIGNORE, posix.normalize(dockerfile)].filter(isIgnored);
  return ignoreRules(paths.map((path) => path.replace(/[*?[\\]/g, "\\$&")).join("\n"), DOCKERIGNORE);
};

/** Throws `invalid` if the ignore file is malformed. */
export const ignoredFiles = async (tree: Tree, dockerfile: string, isClassic: boolean): Promise<IgnoreRule[]> => {
  for (const name of [`${dockerfile}${DOCKERIGNORE}`, ".containerignore", DOCKERIGNORE]) {
    const bytes = await readSmallFile(tree, name);
    if (bytes === undefined) continue;
    const rules = ignoreRules(decodeBuildText(bytes, name), name);
    return isClassic && name === DOCKERIGNORE && isReadByClients(bytes) ? ignoredOfSent(rules, dockerfile) : rules;
  }
  return [];
};

const readDockerfile = async (tree: Tree, path: string): Promise<string> => {
  const bytes =
    (await readSmallFile(tree, path)) ?? (path === "Dockerfile" ? await readSmallFile(tree, "dockerfile") : undefined);
  if (bytes !== undefined) return decodeBuildText(bytes, path);
  throw fieldError("invalid", "dockerfile", `Cannot locate specified Dockerfile: ${path}`, "Name another one");
};

export const readSentArchive = async (
  start: BuildStart,
  archive: AsyncIterable<Uint8Array>,
  cache: BuildCache,
  signal: AbortSignal,
): Promise<{ readonly context: Tree; readonly dockerfile: string }> => {
  const guard = createWriteGuard(cache.pathOf(""), signal);
  const all = await writeContents(cache.pathOf(cache.newFile()), guard, (add) => archiveTree(archive, add, true));
  const path = start.dockerfile || "Dockerfile";
  const dockerfile = start.dockerfileText || (await readDockerfile(all, path));
  const rules = start.isFiltered ? [] : await ignoredFiles(all, path, start.isClassic);
  if (rules.length === 0) return { context: all, dockerfile };
  const context = new Changes();
  for (const [name, entry] of await listFolder(all, "", rules)) context.put(name, entry);
  return { context, dockerfile };
};
