// Unpacks a layer archive (layer.md of the image-spec) into a directory that overlayfs can use as a lower directory.
//
// The directory is new and only this code writes to it, so the code can remember what it has created. An entry is only
// accepted when its parent is a directory that was created here. A symbolic link as parent is rejected, so no entry can
// be written outside the directory.
import { createHash } from "node:crypto";
import {
  chmodSync,
  chownSync,
  closeSync,
  constants,
  fchmodSync,
  fchownSync,
  futimesSync,
  lchownSync,
  linkSync,
  lutimesSync,
  mkdirSync,
  openSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { join, posix } from "node:path";
import { fieldError } from "#base/errors.ts";
import { type RawPath, rawPath } from "#base/node/file-names.ts";
import { plainTarEntries, xattrsOf } from "#base/node/tar/read-entries.ts";
import type { TarHeader } from "#base/node/tar/read-header.ts";
import { makeNode, makeWhiteout, markOpaque, setXattr } from "#node-agent/runtime/overlay-whiteout.ts";
import { decompressLayer } from "./decompress.ts";
import { ENTRY_BYTES, type WriteGuard } from "./write-guard.ts";

export type UnpackedLayer = {
  /** The sha256 digest of the uncompressed archive, which is the layer's diff ID. */
  readonly digest: string;
  readonly sizeBytes: number;
};

/** What was created under a name. */
type Made = "directory" | "whiteout" | "other";
type Owner = { readonly mode: number; readonly uid: number; readonly gid: number; readonly mtime: Date };

const REMEDY = "Build the image again: archives like this one could write outside the image";
const WHITEOUT = ".wh.";
const OPAQUE = ".wh..wh..opq";

/**
 * Unpacks `source` (tar, optionally gzip or zstd) into the existing, empty directory `dir`. Needs root, and blocks the thread:
 * asynchronous calls for each file would take several times as long.
 */
export const unpackLayer = async (
  source: AsyncIterable<Uint8Array>,
  dir: string,
  guard: WriteGuard,
): Promise<UnpackedLayer> => {
  const hash = createHash("sha256");
  const hashed = async function* () {
    for await (const chunk of decompressLayer(source)) {
      guard(0);
      hash.update(chunk);
      yield chunk;
    }
  };
  const layer = new LayerDirectory(dir, guard);
  for await (const { header, content } of plainTarEntries(hashed())) {
    const name = requireInside(header.name);
    if (header.type === "file") await layer.addFile(name, header, content);
    else layer.add(name, header);
  }
  layer.finish();
  return { digest: `sha256:${hash.digest("hex")}`, sizeBytes: layer.sizeBytes };
};

/** The digest that `unpackLayer` would return. */
export const diffIdOf = async (source: AsyncIterable<Uint8Array>, guard: WriteGuard): Promise<string> => {
  const hash = createHash("sha256");
  for await (const chunk of decompressLayer(source)) {
    guard(0);
    hash.update(chunk);
  }
  return `sha256:${hash.digest("hex")}`;
};

class LayerDirectory {
  sizeBytes = 0;
  readonly #dir: string;
  readonly #guard: WriteGuard;
  readonly #made = new Map<string, Made>([["", "directory"]]);
  readonly #directoryTimes = new Map<string, Date>();

  constructor(dir: string, guard: WriteGuard) {
    this.#guard = guard;
    this.#dir = dir;
    chmodSync(dir, 0o755);
  }

  async addFile(name: string, header: TarHeader, content: AsyncIterable<Uint8Array>): Promise<void> {
    if (posix.basename(name).startsWith(WHITEOUT)) {
      this.#whiteOut(name);
      return;
    }
    const path = this.#replace(name, "other");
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
  finish(): void {
    for (const [name, mtime] of this.#directoryTimes) utimesSync(this.#pathOf(name), mtime, mtime);
  }

  #pathOf(name: string): RawPath {
    return rawPath(join(this.#dir, name));
  }

  #addDirectory(name: string, header: TarHeader): void {
    const path = this.#made.get(name) === "directory" ? this.#pathOf(name) : this.#makeDirectory(name);
    applyOwner(path, header);
    this.#directoryTimes.set(name, ownerOf(header).mtime);
  }

  #addSymlink(name: string, header: TarHeader): void {
    const path = this.#replace(name, "other");
    symlinkSync(rawPath(header.linkname), path);
    const owner = ownerOf(header);
    lchownSync(path, owner.uid, owner.gid);
    lutimesSync(path, owner.mtime, owner.mtime);
  }

  #addNode(name: string, header: TarHeader): void {
    const kind = NODE_KINDS[header.type];
    if (kind === undefined) throw fieldError("invalid", name, "the layer has an entry of an unknown type", REMEDY);
    const path = this.#replace(name, "other");
    makeNode(path, kind | 0o600, header.devmajor, header.devminor);
    applyOwner(path, header);
  }

  #addHardLink(name: string, linkname: string): void {
    const target = requireInside(linkname);
    if (this.#made.get(target) !== "other") {
      throw fieldError("invalid", name, `it is a hard link to "${linkname}", which is not in this layer`, REMEDY);
    }
    if (target === name) return;
    linkSync(this.#pathOf(target), this.#replace(name, "other"));
  }

  #whiteOut(name: string): void {
    const parent = dirnameOf(name);
    const base = posix.basename(name);
    if (base === OPAQUE) {
      this.#requireDirectory(parent, name);
      markOpaque(this.#pathOf(parent));
      return;
    }
    // Files with a doubled prefix are metadata of the old aufs storage driver.
    if (base.startsWith(`${WHITEOUT}${WHITEOUT}`)) return;
    const deleted = base.slice(WHITEOUT.length);
    if (["", ".", ".."].includes(deleted))
      throw fieldError("invalid", name, "the whiteout does not name a file", REMEDY);
    const target = posix.join(parent, deleted);
    const present = this.#made.get(target);
    if (present === "directory") markOpaque(this.#pathOf(target));
    if (present === undefined) makeWhiteout(this.#replace(target, "whiteout"));
  }

  /**
   * Prepares the creation of `name`: creates its parents and removes an earlier entry of that name. Returns its path.
   */
  #replace(name: string, made: Made): RawPath {
    if (name === "") throw fieldError("invalid", "layer", "its root is not a directory", REMEDY);
    this.#guard(ENTRY_BYTES);
    this.#requireDirectory(dirnameOf(name), name);
    const path = this.#pathOf(name);
    const present = this.#made.get(name);
    if (present !== undefined) rmSync(path, { recursive: true });
    if (present === "directory") {
      for (const below of [...this.#made.keys()].filter((key) => key.startsWith(`${name}/`))) {
        this.#made.delete(below);
        this.#directoryTimes.delete(below);
      }
      this.#directoryTimes.delete(name);
    }
    this.#made.set(name, made);
    return path;
  }

  #makeDirectory(name: string): RawPath {
    const hidden = this.#made.get(name) === "whiteout";
    const path = this.#replace(name, "directory");
    mkdirSync(path);
    chmodSync(path, 0o755);
    // The layer deletes this directory and creates it again, so the contents in lower layers must stay hidden.
    if (hidden) markOpaque(path);
    return path;
  }

  #requireDirectory(name: string, wanted: string): void {
    const made = this.#made.get(name);
    if (made === "directory") return;
    if (made === "other") throw fieldError("invalid", wanted, `its parent "${name}" is not a directory`, REMEDY);
    this.#requireDirectory(dirnameOf(name), wanted);
    this.#makeDirectory(name);
  }
}

const NODE_KINDS: Readonly<Record<string, number>> = {
  "character-device": constants.S_IFCHR,
  "block-device": constants.S_IFBLK,
  fifo: constants.S_IFIFO,
};

/** Returns an entry's name relative to the layer's root, "" for the root itself. Throws `invalid` for unsafe names. */
const requireInside = (name: string): string => {
  if (name.startsWith("/")) throw fieldError("invalid", name, "the layer has an entry with an absolute path", REMEDY);
  if (name.split("/").includes(".."))
    throw fieldError("invalid", name, "the layer has an entry with .. in its path", REMEDY);
  const normal = posix.normalize(name).replace(/\/$/, "");
  return normal === "." ? "" : normal;
};

const dirnameOf = (name: string): string => {
  const dir = posix.dirname(name);
  return dir === "." ? "" : dir;
};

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

/**
 * Sets the user.* attributes and file capabilities. Others are skipped: with trusted.*, an image could write the
 * attributes of overlayfs.
 */
const setXattrs = (path: RawPath, header: TarHeader): void => {
  for (const [name, value] of Object.entries(xattrsOf(header)))
    if (/^(?:user\.|security\.capability$)/.test(name)) setXattr(path, name, value);
};
