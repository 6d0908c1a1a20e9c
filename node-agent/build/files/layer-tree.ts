// Reads unpacked layers as one tree, without mounting them.
import { readlinkSync } from "node:fs";
import { getXattr } from "#base/linux/special-files.ts";
import { decodeName, namesIn, rawPath } from "#base/node/file-names.ts";
import { CAPABILITY, majorOf, minorOf, typeOf } from "#node-agent/storage/container-files/pack-files.ts";
import { findInLayers, type LayerFile } from "#node-agent/storage/images/layers/find-in-layers.ts";
import type { StoredLayer } from "#node-agent/storage/images/store.ts";
import { below, EMPTY_TREE, type Entry, nameOf, parentOf, type Tree } from "./tree.ts";

const entryOf = ({ path, stat }: LayerFile): Entry => {
  const { uid, gid, mtime, size, rdev } = stat;
  const entry = { type: typeOf(stat)!, mode: stat.mode & 0o7777, uid, gid, mtime };
  if (stat.isDirectory()) return entry;
  if (stat.isSymbolicLink()) return { ...entry, linkname: decodeName(readlinkSync(path, "latin1")) };
  if (!stat.isFile()) return { ...entry, devmajor: majorOf(rdev), devminor: minorOf(rdev) };
  const capability = getXattr(path, CAPABILITY);
  const inode = stat.nlink > 1 ? String(stat.ino) : undefined;
  return {
    ...entry,
    size,
    content: { file: path, offset: 0 },
    inode,
    xattrs: capability && { [CAPABILITY]: capability },
  };
};

/** @param layers lowest one first */
export const layerTree = (layers: readonly Pick<StoredLayer, "path">[]): Tree => {
  type Found = { readonly entry: Entry | undefined; readonly folders: readonly string[] };
  const root: Found = { entry: EMPTY_TREE.get(""), folders: layers.map(({ path }) => path).reverse() };
  const known = new Map([["", root]]);
  const find = (path: string): Found =>
    known.getOrInsertComputed(path, () => {
      const { file, folders } = findInLayers(find(parentOf(path)).folders, nameOf(path));
      return { entry: file && entryOf(file), folders };
    });
  return {
    get: (path) => find(path).entry,
    names: (folder) => [...new Set(find(folder).folders.flatMap((path) => namesIn(rawPath(path))))].sort(),
  };
};

/** Yields what `layers` change of the lower ones, as the entries of one layer. */
export function* squash(lower: readonly StoredLayer[], layers: readonly StoredLayer[]): Generator<[string, Entry]> {
  const [before, added, after] = [lower, layers, [...lower, ...layers]].map(layerTree) as [Tree, Tree, Tree];
  const whiteout: Entry = { type: "file", mode: 0o644, uid: 0, gid: 0, mtime: new Date(0) };
  function* visit(folder: string): Generator<[string, Entry]> {
    for (const name of new Set([...before.names(folder), ...added.names(folder)])) {
      const path = below(folder, name);
      const entry = added.get(path);
      if (entry !== undefined) yield [path, entry];
      else if (before.get(path) && !after.get(path)) yield [below(folder, `.wh.${name}`), whiteout];
      if (entry?.type === "directory") yield* visit(path);
    }
  }
  yield* visit("");
}
