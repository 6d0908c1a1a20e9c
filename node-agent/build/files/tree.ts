// The files of contexts, archives and layers, as a build reads and changes them. Paths are only keys here, and links are followed
// by this code and never by the kernel. So no path can lead to a file of the node. Pure.
import { fieldError } from "#base/errors.ts";
import type { RawPath } from "#base/node/file-names.ts";
import type { NewEntry } from "#base/node/tar/write-header.ts";

/** Where the node has the bytes of a file. */
export type Content = { readonly file: RawPath; readonly offset: number; readonly digest?: string };

export type Entry = Omit<NewEntry, "name"> & {
  /** Of a file with a size. In a context, it is set when the file has arrived. */
  content?: Content | undefined;
  /** Hard links have the same one. */
  readonly inode?: string | undefined;
  /** A folder that is only there for its contents. A copy of it does not change an existing one. */
  readonly isImplied?: boolean;
};

/** A path is relative, and leads through no link. "" is the root. */
export type Tree = {
  get(path: string): Entry | undefined;
  /** Sorted. */
  names(folder: string): readonly string[];
};

export const parentOf = (path: string): string => path.slice(0, Math.max(0, path.lastIndexOf("/")));
export const nameOf = (path: string): string => path.slice(path.lastIndexOf("/") + 1);
export const below = (folder: string, name: string): string => (folder === "" ? name : `${folder}/${name}`);

export const isFolder = (entry: Entry | undefined): boolean => entry?.type === "directory";

export const folderEntry = (mtime: Date): Entry => ({ type: "directory", mode: 0o755, uid: 0, gid: 0, mtime });

const ROOT = folderEntry(new Date(0));
export const EMPTY_TREE: Tree = { get: (path) => (path === "" ? ROOT : undefined), names: () => [] };

/** As in Linux. */
const MAX_LINKS = 40;
const MAX_PATH_LENGTH = 4_096;
/** The entries are kept in memory. Each counts with its names, and `ENTRY_BYTES`. */
export const MAX_TREE_BYTES = 256 << 20;
const ENTRY_BYTES = 200;

/** Follows the links of a path, as a process with this root would. What it leads to need not exist. */
export const resolvePath = (tree: Tree, path: string): string => {
  const waiting = path.split("/").reverse();
  let [resolved, links] = ["", 0];
  for (let name = waiting.pop(); name !== undefined; name = waiting.pop()) {
    if (name === "" || name === ".") continue;
    const next = name === ".." ? parentOf(resolved) : below(resolved, name);
    const entry = tree.get(next);
    if (entry?.type !== "symlink") resolved = next;
    else {
      links++;
      if (entry.linkname!.startsWith("/")) resolved = "";
      waiting.push(...entry.linkname!.split("/").reverse());
    }
    if (links > MAX_LINKS || next.length > MAX_PATH_LENGTH)
      throw fieldError(
        "invalid",
        path.slice(0, 200),
        "it is too long, or has too many symbolic links",
        "Use another path",
      );
  }
  return resolved;
};

/** Files that are written over another tree. They become a layer. */
export class Changes implements Tree {
  /** Folders come before their contents. */
  readonly entries = new Map<string, Entry>();
  readonly #names = new Map<string, string[]>([["", []]]);
  readonly #lower: Tree;
  #bytes = 0;

  constructor(lower = EMPTY_TREE) {
    this.#lower = lower;
  }

  get(path: string): Entry | undefined {
    return this.entries.get(path) ?? this.#lower.get(path);
  }

  /** Without those of the lower tree. */
  names(folder: string): readonly string[] {
    return this.#names.get(folder)?.sort() ?? [];
  }

  /** The folder above it must exist. */
  put(path: string, entry: Entry): void {
    this.#bytes += ENTRY_BYTES + path.length + (entry.linkname?.length ?? 0);
    if (this.#bytes > MAX_TREE_BYTES)
      throw fieldError(
        "invalid",
        "context",
        `it has more than ${this.entries.size} files`,
        "List some in .dockerignore",
      );
    const parent = parentOf(path);
    if (!this.#names.has(parent)) this.put(parent, this.#lower.get(parent)!);
    if (!this.entries.has(path)) this.#names.get(parent)!.push(nameOf(path));
    if (!isFolder(entry)) this.#empty(path);
    else if (!this.#names.has(path)) this.#names.set(path, []);
    this.entries.set(path, entry);
  }

  #empty(folder: string): void {
    for (const name of this.#names.get(folder) ?? []) {
      this.#empty(below(folder, name));
      this.entries.delete(below(folder, name));
    }
    this.#names.delete(folder);
  }

  /** Creates what is missing of a folder, and returns its path without links. Throws `invalid` if a file is in the way. */
  makeFolder(path: string, entry: Entry): string {
    if (this.#names.has(path)) return path;
    const resolved = resolvePath(this, path);
    const present = this.get(resolved);
    if (isFolder(present)) return resolved;
    if (present !== undefined) throw fieldError("invalid", `/${resolved}`, "it is not a directory", "Remove it first");
    this.makeFolder(parentOf(resolved), entry);
    this.put(resolved, entry);
    return resolved;
  }
}
