// Compares the files of a container with its image, as `docker diff` does. The writable layer has a copy of each file that was
// changed, and of all folders above it.
import { closeSync, constants, lstatSync, openSync, type Stats } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { namesIn, type RawPath } from "#base/node/file-names.ts";
import { checkLength, pathIn, unlessGone } from "#node-agent/containers/runtime/places.ts";
import { findInLayers, isWhiteout } from "#node-agent/storage/images/layers/find-in-layers.ts";
import { FileChange, FileChangeKind } from "#proto/gen/control.ts";

export type ChangesInput = {
  /** The writable layer. */
  readonly upper: string;
  /** The layers of the image, lowest one first. */
  readonly layers: readonly string[];
  /** Mount points in the container. They are created for it, so they are no changes. */
  readonly mountPoints: ReadonlySet<string>;
};

const isSameFolder = (a: Stats, b: Stats): boolean =>
  a.mode === b.mode && a.uid === b.uid && a.gid === b.gid && a.mtimeMs === b.mtimeMs;

/** After so many files, the agent does something else. A container may have millions. */
const FILES_AT_ONCE = 1_000;

/** Returns the changes, sorted by path. */
export const listChanges = ({ upper, layers, mountPoints }: ChangesInput): Promise<FileChange[]> => {
  let seen = 0;
  /** @param folder the open folder at `above` */
  const compare = async (folder: number, above: string, parents: readonly string[]): Promise<FileChange[]> => {
    const changes: FileChange[] = [];
    for (const name of namesIn(pathIn(folder, "."))) {
      const path = `${above}/${name}`;
      if (mountPoints.has(path)) continue;
      checkLength(path);
      if (++seen % FILES_AT_ONCE === 0) await setImmediate();
      const stat = lstatSync(pathIn(folder, name), { throwIfNoEntry: false });
      if (stat === undefined) continue;
      if (isWhiteout(stat)) {
        changes.push(FileChange.fromPartial({ kind: FileChangeKind.FILE_DELETED, path }));
        continue;
      }
      const { file: before, folders } = findInLayers(parents, name);
      const below = stat.isDirectory() ? await visit(pathIn(folder, name), path, folders) : [];
      const hasMountPoint = [...mountPoints].some((point) => point.startsWith(`${path}/`));
      const isUnchanged =
        stat.isDirectory() &&
        below.length === 0 &&
        (hasMountPoint || (before !== undefined && isSameFolder(before.stat, stat)));
      if (isUnchanged) continue;
      const kind = before === undefined ? FileChangeKind.FILE_ADDED : FileChangeKind.FILE_MODIFIED;
      changes.push(FileChange.fromPartial({ kind, path }));
      for (const change of below) changes.push(change);
    }
    return changes;
  };
  /** The container may replace folders by links meanwhile, so each is opened in the one above it. */
  const visit = async (place: RawPath, path: string, parents: readonly string[]): Promise<FileChange[]> => {
    const { O_RDONLY, O_DIRECTORY, O_NOFOLLOW } = constants;
    const folder = unlessGone(() => openSync(place, O_RDONLY | O_DIRECTORY | O_NOFOLLOW));
    if (folder === undefined) return [];
    using cleanup = new DisposableStack();
    return await compare(cleanup.adopt(folder, closeSync), path, parents);
  };

  return visit(upper, "", layers.toReversed());
};
