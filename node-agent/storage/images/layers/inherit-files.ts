// Completes an unpacked layer with what it takes from the layers below it. These are only read, because other images share them.
import { chmodSync, chownSync, copyFileSync, readlinkSync, utimesSync } from "node:fs";
import { join } from "node:path";
import { getXattr, setXattr } from "#base/linux/special-files.ts";
import { decodeName, type RawPath, rawPath } from "#base/node/file-names.ts";
import { findInLayers, type InLayers, type LayerFile } from "./find-in-layers.ts";
import { invalidEntry, resolveParents } from "./layer-paths.ts";
import type { WriteGuard } from "./write-guard.ts";

export type Inherited = {
  /** Folders without an entry of their own. As in containerd, they keep their owner and mode. */
  readonly folders: readonly string[];
  /** Hard links to files that the layer does not have. They are empty files so far, and become copies. */
  readonly links: readonly { readonly name: string; readonly target: string }[];
};

const CAPABILITY = "security.capability";

const copyAttributes = ({ path, stat }: LayerFile, to: RawPath): void => {
  chownSync(to, stat.uid, stat.gid);
  const capability = getXattr(path, CAPABILITY);
  if (capability !== undefined) setXattr(to, CAPABILITY, capability);
  chmodSync(to, stat.mode & 0o7777);
  utimesSync(to, stat.mtime, stat.mtime);
};

/**
 * Returns the number of bytes that were copied. Throws `invalid` if a hard link has no target.
 * @param lower the folders of the layers below the one in `dir`, lowest one first
 */
export const inheritFiles = (
  dir: string,
  inherited: Inherited,
  lower: readonly string[],
  guard: WriteGuard,
): number => {
  const root: InLayers = { file: undefined, folders: lower.toReversed() };
  const find = (name: string): LayerFile | undefined => {
    guard(0);
    return name.split("/").reduce(({ folders }, part) => findInLayers(folders, part), root).file;
  };
  const targetOf = (name: string): string | undefined => {
    const file = find(name);
    return file?.stat.isSymbolicLink() ? decodeName(readlinkSync(file.path, "latin1")) : undefined;
  };
  let copiedBytes = 0;
  for (const { name, target } of inherited.links) {
    const file = find(resolveParents(target, targetOf));
    if (!file?.stat.isFile())
      throw invalidEntry(name, `it is a hard link to the file "${target}", which is not in this layer or a lower one`);
    guard(file.stat.size);
    const path = rawPath(join(dir, name));
    copyFileSync(file.path, path);
    copyAttributes(file, path);
    copiedBytes += file.stat.size;
  }
  for (const name of inherited.folders) {
    const folder = find(name);
    if (folder?.stat.isDirectory()) copyAttributes(folder, rawPath(join(dir, name)));
  }
  return copiedBytes;
};
