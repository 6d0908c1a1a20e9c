// Reads a tar archive as a tree: a context, or a source of ADD.
import { fieldError } from "#base/errors.ts";
import { xattrsOf } from "#base/node/tar/read-entries.ts";
import { relativePath } from "#node-agent/build/plan/plan-copy.ts";
import { CAPABILITY } from "#node-agent/storage/container-files/pack-files.ts";
import { archiveError } from "#node-agent/storage/images/archive-error.ts";
import { tarEntries } from "#node-agent/storage/images/layers/tar-entries.ts";
import type { AddContent } from "./contents.ts";
import { below, Changes, type Entry, folderEntry, nameOf, parentOf, resolvePath } from "./tree.ts";

/** The entry that a hard link shares. */
const linkedEntry = (tree: Changes, written: string, linkname: string): Entry => {
  const target = relativePath(linkname);
  const first = below(resolvePath(tree, parentOf(target)), nameOf(target));
  const file = tree.get(first);
  if (file !== undefined && file.type !== "directory")
    return Object.assign(file, { inode: file.inode ?? `${tree.entries.size} ${first}` });
  throw fieldError("invalid", written, `it is a hard link to "${target}", which is not a file`, "Pack the files again");
};

/** Adds an entry of an archive or a list. Its path and its link may be any text. */
export const addEntry = (tree: Changes, written: string, entry: Entry): void => {
  const path = /(?:^|\/)\.{0,2}(?:\/|$)/.test(written) ? relativePath(written) : written;
  if (path === "") return;
  const folder = tree.makeFolder(parentOf(path), { ...folderEntry(entry.mtime), isImplied: true });
  tree.put(below(folder, nameOf(path)), entry.type === "link" ? linkedEntry(tree, written, entry.linkname!) : entry);
};

/**
 * Throws `invalid` if the archive is damaged.
 * @param isRoots its files belong to root, as those of a context do
 */
export const archiveTree = async (
  archive: AsyncIterable<Uint8Array>,
  add: AddContent,
  isRoots: boolean,
): Promise<Changes> => {
  const tree = new Changes();
  try {
    for await (const { header, content } of tarEntries(archive)) {
      const { name, pax: _, ...entry } = header;
      const capability = isRoots ? undefined : xattrsOf(header)[CAPABILITY];
      addEntry(tree, name, {
        ...entry,
        ...(isRoots && { uid: 0, gid: 0 }),
        mode: entry.mode & 0o7777,
        content: await add(content),
        xattrs: capability && { [CAPABILITY]: capability },
      });
    }
  } catch (error) {
    throw (error as NodeJS.ErrnoException).syscall === undefined ? archiveError(error) : error;
  }
  return tree;
};

/** Whether the bytes begin like a tar archive, which may be compressed. */
export const isArchive = async (bytes: AsyncIterable<Uint8Array>): Promise<boolean> => {
  try {
    for await (const _ of tarEntries(bytes)) return true;
  } catch (error) {
    // The node lacks the program for its compression.
    if (archiveError(error).code === "unsupported") throw error;
  }
  return false;
};
