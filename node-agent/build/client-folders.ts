// Fetches a context from the client's folder. The client lists its files, and only sends those that a step reads and the cache lacks.
import { readFile, writeFile } from "node:fs/promises";
import { fieldError } from "#base/errors.ts";
import type { EntryType } from "#base/node/tar/write-header.ts";
import { PieceReader } from "#base/piece-reader.ts";
import { createTimeSharing } from "#node-agent/storage/container-files/small-files.ts";
import { createWriteGuard } from "#node-agent/storage/images/layers/write-guard.ts";
import type { FileEntry } from "#proto/gen/node.ts";
import type { BuildClient } from "./build-client.ts";
import type { BuildCache } from "./cache.ts";
import { addEntry } from "./files/archive-tree.ts";
import { writeContents } from "./files/contents.ts";
import type { Match } from "./files/select.ts";
import { Changes, type Content, type Entry, type Tree } from "./files/tree.ts";

/** A file that an earlier build has received. `file` is a name in the cache. */
type Known = readonly [path: string, stamp: string, file: string, offset: number, digest: string];

type Listed = Entry & { readonly index: number; readonly path: string; readonly stamp: string };

const TYPES: readonly string[] = ["file", "directory", "symlink", "link", "fifo"] satisfies EntryType[];

const entryOf = ({ path, type, mode, size, modifiedMs, link, stamp }: FileEntry, index: number): Listed => {
  if (!TYPES.includes(type) || `${path}${link}`.includes("\0") || (type === "symlink" && link === ""))
    throw fieldError("invalid", "context", `the client has listed ${JSON.stringify(path)} wrongly`, "Build again");
  const own = { path, index, stamp: stamp && `${size} ${stamp}`, mode: mode & 0o7777, mtime: new Date(modifiedMs) };
  return { ...own, type: type as EntryType, size: type === "file" ? size : 0, linkname: link, uid: 0, gid: 0 };
};

/** Returns the contents that the cache still has, by their paths. */
const readKnown = async (cache: BuildCache, key: string): Promise<Map<string, Known>> => {
  const list = cache.find(key)?.file;
  const known: Known[] = list === undefined ? [] : JSON.parse(await readFile(cache.pathOf(list), "utf8"));
  return new Map(known.map((one) => [one[0], one]));
};

type FolderRequest = {
  readonly name: string;
  /** What steps name of it. */
  readonly paths: readonly string[];
  /** Tells it from other folders of this user. */
  readonly identity: string | undefined;
  /** Fetch all needed files again. */
  readonly isFresh: boolean;
  /** Returns what steps read of it. */
  readonly neededOf: (tree: Tree) => Promise<readonly Match[]>;
};

/** Only the needed files of the result have their content. Call it for one folder at a time. */
export const fetchFolder = async (
  client: Pick<BuildClient, "list" | "contents">,
  cache: BuildCache,
  { name, paths, identity, isFresh, neededOf }: FolderRequest,
  signal: AbortSignal,
): Promise<Tree> => {
  const [tree, shareTime, key] = [new Changes(), createTimeSharing(), cache.keyOf({ folder: name, identity })];
  const lists = client.list(name, paths);
  const [first, known] = await Promise.all([lists.next(), isFresh ? undefined : readKnown(cache, key)]);
  const [kept, places] = [[] as Known[], new Map<string, string | undefined>()];
  const placeOf = (file: string): string | undefined =>
    places.getOrInsertComputed(file, () => cache.find(cache.keyOf({ file })) && cache.pathOf(file));
  let count = 0;
  for (let next = first; !next.done; next = await lists.next())
    for (const listed of next.value) {
      await shareTime();
      const entry = entryOf(listed, count++);
      const same = known?.get(entry.path);
      const file = same?.[1] === entry.stamp ? placeOf(same[2]) : undefined;
      if (file !== undefined) entry.content = { file, offset: same![3], digest: same![4] };
      if (file !== undefined) kept.push(same!);
      addEntry(tree, entry.path, entry);
    }
  const needed = (await neededOf(tree)).flatMap(({ entry, inside }) => [entry, ...inside.map(([, one]) => one)]);
  const missing = [...new Set(needed.filter(({ size, content }) => size && !content))] as Listed[];
  const reader = new PieceReader(client.contents(missing.sort((a, b) => a.index - b.index).map(({ index }) => index)));
  if (missing.length === 0) return tree;

  const [file, list] = [cache.newFile(), cache.newFile()];
  await writeContents(cache.pathOf(file), createWriteGuard(cache.pathOf(""), signal), async (add) => {
    for (const entry of missing) {
      const content: Required<Content> = await add(reader.upTo(reader.position() + entry.size!));
      entry.content = content;
      if (entry.stamp !== "") kept.push([entry.path, entry.stamp, file, content.offset, content.digest]);
    }
  });
  if (missing.every(({ stamp }) => stamp === "")) return tree;
  await writeFile(cache.pathOf(list), JSON.stringify(kept));
  cache.record(cache.keyOf({ file }), { file });
  cache.record(key, { file: list });
  return tree;
};
