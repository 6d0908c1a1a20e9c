// Unpacks a layer archive (layer.md of the image-spec) into a directory that overlayfs can use as a lower directory.
//
// The directory is new and only this code writes to it, so the code can remember what it has created. It follows symbolic
// links in that memory and never on the disk, so the parents of each path are directories that were created here, and no entry can
// be written outside. As with overlayfs in Docker and containerd, the links of lower layers are not followed.
import { createHash } from "node:crypto";
import {
  chmodSync,
  chownSync,
  closeSync,
  fchmodSync,
  fchownSync,
  futimesSync,
  lchownSync,
  linkSync,
  lutimesSync,
  mkdirSync,
  openSync,
  rmdirSync,
  symlinkSync,
  unlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { join, posix } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { makeNode, makeWhiteout, markOpaque, NODE_KINDS, setXattr } from "#base/linux/special-files.ts";
import { namesIn, type RawPath, rawPath } from "#base/node/file-names.ts";
import { plainTarEntries, xattrsOf } from "#base/node/tar/read-entries.ts";
import type { TarHeader } from "#base/node/tar/read-header.ts";
import { decompress } from "./decompress.ts";
import type { Inherited } from "./inherit-files.ts";
import { entryName, invalidEntry, parentOf, resolveParents } from "./layer-paths.ts";
import { ENTRY_BYTES, type WriteGuard } from "./write-guard.ts";

export type UnpackedLayer = {
  /** The sha256 digest of the uncompressed archive, which is the layer's diff ID. */
  readonly digest: string;
  readonly sizeBytes: number;
  readonly inherited: Inherited;
};

/** What was created under a name. Hard links share this. */
type Made =
  | { readonly kind: "directory" | "whiteout" | "other" }
  | { readonly kind: "symlink" | "lower-link"; readonly target: string };
type Owner = { readonly mode: number; readonly uid: number; readonly gid: number; readonly mtime: Date };

const DIRECTORY: Made = { kind: "directory" };
const OTHER: Made = { kind: "other" };
const WHITEOUT = ".wh.";
/** Metadata of the old aufs storage driver. Hard links may lead into its folders, so these are removed at the end. */
const AUFS = ".wh..wh.";
const OPAQUE = ".wh..wh..opq";

/**
 * Unpacks `source` (tar, optionally compressed) into the existing, empty directory `dir`. Needs root, and blocks the thread:
 * asynchronous calls for each file would take several times as long.
 */
export const unpackLayer = async (
  source: AsyncIterable<Uint8Array>,
  dir: string,
  guard: WriteGuard,
): Promise<UnpackedLayer> => {
  const hash = createHash("sha256");
  const hashed = async function* () {
    for await (const chunk of decompress(source)) {
      guard(0);
      hash.update(chunk);
      yield chunk;
    }
  };
  const layer = new LayerDirectory(dir, guard);
  for await (const { header, content } of plainTarEntries(hashed())) {
    const name = layer.resolve(header.name);
    // The root of a container is that of its writable layer.
    if (name === "") continue;
    if (posix.basename(name).startsWith(WHITEOUT)) layer.whiteOut(name);
    else if (header.type === "file") await layer.addFile(name, header, content);
    else layer.add(name, header);
  }
  const inherited = layer.finish();
  return { digest: `sha256:${hash.digest("hex")}`, sizeBytes: layer.sizeBytes, inherited };
};

/** The digest that `unpackLayer` would return. */
export const diffIdOf = async (source: AsyncIterable<Uint8Array>, guard: WriteGuard): Promise<string> => {
  const hash = createHash("sha256");
  for await (const chunk of decompress(source)) {
    guard(0);
    hash.update(chunk);
  }
  return `sha256:${hash.digest("hex")}`;
};

class LayerDirectory {
  sizeBytes = 0;
  readonly #dir: string;
  readonly #guard: WriteGuard;
  readonly #made = new Map<string, Made>([["", DIRECTORY]]);
  readonly #directoryTimes = new Map<string, Date>();

  constructor(dir: string, guard: WriteGuard) {
    this.#guard = guard;
    this.#dir = dir;
    chmodSync(dir, 0o755);
  }

  /** Returns the name that an entry has in the directory. */
  resolve(written: string): string {
    const name = entryName(written);
    if (this.#kindOf(parentOf(name)) === "directory") return name;
    return resolveParents(name, (parent) => {
      const made = this.#made.get(parent);
      return made?.kind === "symlink" ? made.target : undefined;
    });
  }

  async addFile(name: string, header: TarHeader, content: AsyncIterable<Uint8Array>): Promise<void> {
    const path = this.#replace(name, OTHER);
    const file = openSync(path, "wx", 0o600);
    try {
      for await (const chunk of content) {
        this.#guard(chunk.byteLength);
        this.sizeBytes += chunk.byteLength;
        writeFileSync(file, chunk);
      }
      const owner = ownerOf(header);
      fchownSync(file, owner.uid, owner.gid);
      setXattrs(path, header);
      fchmodSync(file, owner.mode);
      futimesSync(file, owner.mtime, owner.mtime);
    } finally {
      closeSync(file);
    }
  }

  add(name: string, header: TarHeader): void {
    if (header.type === "directory") this.#addDirectory(name, header);
    else if (header.type === "link") this.#addHardLink(name, header.linkname);
    else if (header.type === "symlink") this.#addSymlink(name, header);
    else this.#addNode(name, header);
  }

  /**
   * Sets the modification times of directories. This comes last, because creating an entry changes its directory's
   * time.
   */
  finish(): Inherited {
    const folders: string[] = [];
    const links = new Map<Made, Inherited["links"][number]>();
    for (const [name, made] of this.#made) {
      if (name.startsWith(AUFS)) this.#remove(name);
      else if (made.kind === "lower-link") links.set(made, { name, target: made.target });
      else if (made.kind === "directory" && name !== "" && !this.#directoryTimes.has(name)) folders.push(name);
    }
    for (const [name, mtime] of this.#directoryTimes) utimesSync(this.#pathOf(name), mtime, mtime);
    return { folders, links: [...links.values()] };
  }

  #kindOf(name: string): Made["kind"] | undefined {
    return this.#made.get(name)?.kind;
  }

  #pathOf(name: string): RawPath {
    return rawPath(join(this.#dir, name));
  }

  #addDirectory(name: string, header: TarHeader): void {
    const path = this.#kindOf(name) === "directory" ? this.#pathOf(name) : this.#makeDirectory(name);
    applyOwner(path, header);
    this.#directoryTimes.set(name, ownerOf(header).mtime);
  }

  #addSymlink(name: string, header: TarHeader): void {
    const path = this.#replace(name, { kind: "symlink", target: header.linkname });
    symlinkSync(rawPath(header.linkname), path);
    const owner = ownerOf(header);
    lchownSync(path, owner.uid, owner.gid);
    lutimesSync(path, owner.mtime, owner.mtime);
  }

  #addNode(name: string, header: TarHeader): void {
    const kind = NODE_KINDS[header.type];
    if (kind === undefined) throw invalidEntry(name, "the layer has an entry of an unknown type");
    const path = this.#replace(name, OTHER);
    makeNode(path, kind | 0o600, header.devmajor, header.devminor);
    applyOwner(path, header);
  }

  #addHardLink(name: string, linkname: string): void {
    const target = this.resolve(linkname);
    if (target === name) return;
    const made = this.#made.get(target) ?? { kind: "lower-link", target };
    if (made.kind === "directory" || made.kind === "whiteout" || target.startsWith(`${name}/`))
      throw invalidEntry(name, `it is a hard link to "${linkname}", which is not a file`);
    if (this.#made.has(target)) linkSync(this.#pathOf(target), this.#replace(name, made));
    else writeFileSync(this.#replace(name, made), "", { flag: "wx" });
  }

  whiteOut(name: string): void {
    const parent = parentOf(name);
    const base = posix.basename(name);
    if (base === OPAQUE) {
      this.#requireDirectory(parent, name);
      markOpaque(this.#pathOf(parent));
      return;
    }
    if (base.startsWith(AUFS) || this.#isReplaced(parent)) return;
    const deleted = base.slice(WHITEOUT.length);
    if (["", ".", ".."].includes(deleted)) throw invalidEntry(name, "the whiteout does not name a file");
    const target = posix.join(parent, deleted);
    const present = this.#kindOf(target);
    if (present === "directory") markOpaque(this.#pathOf(target));
    if (present === undefined) makeWhiteout(this.#replace(target, { kind: "whiteout" }));
  }

  /** Whether the layer has deleted a directory, or put a file there. Some builders still add whiteouts for its contents. */
  #isReplaced(directory: string): boolean {
    const kind = this.#kindOf(directory);
    return kind === undefined ? this.#isReplaced(parentOf(directory)) : kind !== "directory";
  }

  /**
   * Prepares the creation of `name`: creates its parents and removes an earlier entry of that name. Returns its path.
   */
  #replace(name: string, made: Made): RawPath {
    this.#guard(ENTRY_BYTES);
    this.#requireDirectory(parentOf(name), name);
    if (this.#made.has(name)) this.#remove(name);
    this.#made.set(name, made);
    return this.#pathOf(name);
  }

  #remove(name: string): void {
    const path = this.#pathOf(name);
    if (this.#kindOf(name) === "directory") {
      for (const child of namesIn(path)) this.#remove(`${name}/${child}`);
      rmdirSync(path);
    } else unlinkSync(path);
    this.#made.delete(name);
    this.#directoryTimes.delete(name);
  }

  #makeDirectory(name: string): RawPath {
    const hidden = this.#kindOf(name) === "whiteout";
    const path = this.#replace(name, DIRECTORY);
    mkdirSync(path);
    chmodSync(path, 0o755);
    // The layer deletes this directory and creates it again, so the contents in lower layers must stay hidden.
    if (hidden) markOpaque(path);
    return path;
  }

  #requireDirectory(name: string, wanted: string): void {
    const kind = this.#kindOf(name);
    if (kind === "directory") return;
    if (kind !== undefined && kind !== "whiteout")
      throw invalidEntry(wanted, `its parent "${name}" is not a directory`);
    this.#requireDirectory(parentOf(name), wanted);
    this.#makeDirectory(name);
  }
}

/** What a header says about the rights and the time of its file. */
export const ownerOf = ({ mode, uid, gid, mtime }: TarHeader): Owner => ({ mode: mode & 0o7777, uid, gid, mtime });

/** Sets the owner first, because chown clears set-user-ID bits and file capabilities. */
const applyOwner = (path: RawPath, header: TarHeader): void => {
  const { uid, gid, mode, mtime } = ownerOf(header);
  chownSync(path, uid, gid);
  setXattrs(path, header);
  chmodSync(path, mode);
  utimesSync(path, mtime, mtime);
};

/** Others are skipped: with trusted.*, an image could write the attributes of overlayfs. */
const KEPT_XATTRS = /^(?:user\.|security\.capability$|system\.posix_acl_)/;

/** As in Docker, attributes are left out that the kind of file or the node's filesystem can't have. */
const setXattrs = (path: RawPath, header: TarHeader): void => {
  if (header.type !== "file" && header.type !== "directory") return;
  for (const [name, value] of Object.entries(xattrsOf(header))) {
    try {
      if (KEPT_XATTRS.test(name) && value.length > 0) setXattr(path, name, value);
    } catch (error) {
      if (TswarmError.from(error).code !== "unsupported") throw error;
    }
  }
};
