// The data of a config with shipped files: a byte with the format, and a `FileTree` that is compressed with Brotli. It has no times
// and owners, so the same files give the same config on each machine. The output of gzip would depend on the CPU.

import { brotliCompressSync, brotliDecompressSync, constants } from "node:zlib";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { attempt } from "#base/attempt.ts";
import { FileTree, TreeEntry } from "#proto/gen/file_tree.ts";
import { SHIPPING_LIMITS } from "#proto/model/shipped-files.ts";

const FORMAT = 1;
const QUALITY = 6;
/** More than an entry needs besides its path and content. */
const BYTES_PER_ENTRY = 32;

export const packTree = (entries: readonly TreeEntry[]): Buffer => {
  const encoded = FileTree.encode({ entries: [...entries] }).finish();
  const params = { [constants.BROTLI_PARAM_QUALITY]: QUALITY };
  return Buffer.concat([Buffer.of(FORMAT), brotliCompressSync(encoded, { params })]);
};

/** Each entry lies in a folder of the tree, so no path leads out of it or through a link. */
const isTree = ([root, ...others]: readonly TreeEntry[]): boolean => {
  if (root?.path !== "" || root.content?.$case === "link") return false;
  const isFolder = new Map([["", root.content === undefined]]);
  for (const { path, content } of others) {
    const names = path.split("/");
    if (names.some((name) => ["", ".", ".."].includes(name)) || isFolder.has(path)) return false;
    if (!isFolder.get(names.slice(0, -1).join("/"))) return false;
    isFolder.set(path, content === undefined);
  }
  return true;
};

/** Decodes entry by entry, because millions of empty ones fit into a config. */
const entriesIn = (encoded: Buffer): TreeEntry[] | undefined => {
  const reader = new BinaryReader(encoded);
  const entries: TreeEntry[] = [];
  while (reader.pos < reader.len) {
    if (entries.length === SHIPPING_LIMITS.entries) return undefined;
    reader.tag();
    entries.push(TreeEntry.decode(reader.bytes()));
  }
  return entries;
};

/** Undefined if the data is no tree of this format within the limits. */
export const unpackTree = (data: Buffer): TreeEntry[] | undefined => {
  if (data[0] !== FORMAT) return undefined;
  const maxOutputLength = SHIPPING_LIMITS.bytes + SHIPPING_LIMITS.entries * BYTES_PER_ENTRY;
  const entries = attempt(() => entriesIn(brotliDecompressSync(data.subarray(1), { maxOutputLength })));
  return entries && isTree(entries) ? entries : undefined;
};
