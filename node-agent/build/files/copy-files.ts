// Decides where COPY and ADD put files, as BuildKit does.
import { fieldError } from "#base/errors.ts";
import type { ModeChange } from "#node-agent/build/plan/chmod.ts";
import { createTimeSharing } from "#node-agent/storage/container-files/small-files.ts";
import type { Match } from "./select.ts";
import { below, type Changes, type Entry, folderEntry, isFolder, nameOf, parentOf, resolvePath } from "./tree.ts";

export type Owner = { readonly uid: number; readonly gid: number };

export type CopyOptions = {
  /** With a slash at the end, it is a folder. */
  readonly target: string;
  /** Undefined: files keep theirs. */
  readonly owner?: Owner | undefined;
  readonly chmod?: ModeChange;
  /** As when an archive is unpacked, files replace folders, and folders replace files. */
  readonly replaces?: boolean;
};

let copies = 0;

export const copyFiles = async (
  changes: Changes,
  { name, entry, inside }: Match,
  options: CopyOptions,
): Promise<void> => {
  const { target, owner, chmod, replaces } = options;
  const newFolder = { ...folderEntry(new Date()), ...owner };
  // Hard links only join the files of one source.
  const copy = copies++;
  const put = (path: string, file: Entry): void => {
    if (!replaces && !isFolder(file) && isFolder(changes.get(path)))
      throw fieldError("invalid", `/${path}`, "cannot replace a directory with a file", "Remove it first");
    const mode = chmod && file.type !== "symlink" ? chmod(file.mode, isFolder(file)) : file.mode;
    changes.put(path, {
      ...file,
      ...(!(replaces && file.isImplied) && owner),
      mode,
      inode: file.inode && `${copy} ${file.inode}`,
    });
  };

  if (!isFolder(entry)) {
    if (target.endsWith("/")) changes.makeFolder(target, newFolder);
    const place = resolvePath(changes, target);
    const path = isFolder(changes.get(place)) ? below(place, name) : place;
    changes.makeFolder(parentOf(path), newFolder);
    return put(path, entry);
  }
  // `--chmod=700` closes a new folder too. Whoever may read its files may enter it.
  const rights = (chmod?.(newFolder.mode, true) ?? newFolder.mode) & newFolder.mode;
  const top = changes.makeFolder(target, { ...newFolder, mode: rights | ((rights & 0o444) >> 2) });
  const [places, shareTime] = [new Map([["", top]]), createTimeSharing()];
  for (const [relative, file] of inside) {
    await shareTime();
    const path = below(places.get(parentOf(relative))!, nameOf(relative));
    const present = isFolder(file) ? changes.get(path) : undefined;
    // A link to a folder stays, and gets the contents. BuildKit fails there, for example at /lib.
    const keepsPresent = present !== undefined && (file.isImplied || (!isFolder(present) && !replaces));
    if (!keepsPresent) put(path, file);
    if (isFolder(file)) places.set(relative, changes.makeFolder(path, newFolder));
  }
};
