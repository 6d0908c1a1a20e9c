// Looks up files in unpacked layers as overlayfs does, without mounting them.
import { lstatSync, type Stats } from "node:fs";
import { join } from "node:path";
import { getXattr } from "#base/linux/special-files.ts";
import { type RawPath, rawPath } from "#base/node/file-names.ts";

export type LayerFile = { readonly path: RawPath; readonly stat: Stats };

export type InLayers = {
  /** Undefined if the layers don't have the file, or one of them deletes it. */
  readonly file: LayerFile | undefined;
  /** If it is a folder: where the layers have it, highest one first. */
  readonly folders: readonly string[];
};

export const isWhiteout = (stat: Stats): boolean => stat.isCharacterDevice() && stat.rdev === 0;

export const isOpaque = (folder: RawPath): boolean => getXattr(folder, "trusted.overlay.opaque")?.toString() === "y";

/**
 * Finds `name` in folders of the layers. Never looks below something that is no folder in its layer: a link there would lead to
 * files of the host.
 */
export const findInLayers = (parents: readonly string[], name: string): InLayers => {
  const folders: string[] = [];
  let file: LayerFile | undefined;
  for (const parent of parents) {
    const path = rawPath(join(parent, name));
    const stat = lstatSync(path, { throwIfNoEntry: false });
    if (stat === undefined) continue;
    file ??= { path, stat };
    if (!stat.isDirectory()) break;
    folders.push(join(parent, name));
    if (isOpaque(path)) break;
  }
  return { file: file && isWhiteout(file.stat) ? undefined : file, folders };
};
