// Writes the entries of a tar archive into a folder of a container, as `docker cp` does. Links of the container are followed
// as its own processes would follow them.
import { randomUUID } from "node:crypto";
import {
  chmodSync,
  close,
  closeSync,
  constants,
  fchmodSync,
  fchownSync,
  fstatSync,
  futimesSync,
  lchownSync,
  linkSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  openSync,
  renameSync,
  rmdirSync,
  symlinkSync,
  unlinkSync,
  writeFile,
  writeFileSync,
} from "node:fs";
import { posix } from "node:path";
import { promisify } from "node:util";
import { attempt } from "#base/attempt.ts";
import { fieldError } from "#base/errors.ts";
import { closeFd } from "#base/linux/descriptors.ts";
import { O_PATH } from "#base/linux/files.ts";
import { creatingAs } from "#base/linux/idmap.ts";
import { makeNode, NODE_KINDS, setXattr } from "#base/linux/special-files.ts";
import { namesIn, type RawPath, rawPath } from "#base/node/file-names.ts";
import { withFile } from "#base/node/files.ts";
import { xattrsOf } from "#base/node/tar/read-entries.ts";
import type { TarHeader } from "#base/node/tar/read-header.ts";
import { makeFolder, openFolder, pathIn, unlessGone } from "#node-agent/containers/runtime/places.ts";
import { capabilityOnNode, idOnNode } from "#node-agent/containers/userns/file-ids.ts";
import { createTimeSharing, SMALL_FILE_BYTES } from "#node-agent/storage/container-files/small-files.ts";
import { archiveError } from "#node-agent/storage/images/archive-error.ts";
import { tarEntries } from "#node-agent/storage/images/layers/tar-entries.ts";
import { ownerOf } from "#node-agent/storage/images/layers/unpack-layer.ts";
import { ENTRY_BYTES, type WriteGuard } from "#node-agent/storage/images/layers/write-guard.ts";

type Owner = { readonly uid: number; readonly gid: number };

export type UnpackOptions = {
  /** Refuse to replace a folder by something else, and something else by a folder. */
  readonly keepsKinds: boolean;
  /** Treat names that lead out of the folder as if it were the root folder, instead of refusing them. */
  readonly isRoot?: boolean;
  /** Refuse an archive without the blocks that mark its end. */
  readonly needsEnd?: boolean;
  /** The entry "." sets the owner and the mode of the folder itself. */
  readonly ownsFolder?: boolean;
  /** Is told what is about to be written, and can refuse it. */
  readonly guard?: WriteGuard;
  /** The id that files of the container's root have. */
  readonly firstId?: number;
  /** The owner of all files, instead of those in the archive. */
  readonly owner?: Owner | undefined;
};

const REMEDY = "Create the archive again with relative names";
const CAPABILITY = "security.capability";

/** Removes a file, or a folder with its contents. Never follows links, even if the container replaces folders by links. */
const removeTree = (path: RawPath): void => {
  if (!lstatSync(path).isDirectory()) {
    unlinkSync(path);
    return;
  }
  const folder = openSync(path, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
  withFile(folder, () => {
    for (const name of namesIn(pathIn(folder, "."))) removeTree(pathIn(folder, name));
  });
  rmdirSync(path);
};

/** Returns a name relative to the target folder. Throws `invalid` if it leads out of it, unless that is the root folder. */
const relativeName = (name: string, isRoot = false): string => {
  const normal = isRoot
    ? `.${posix.join("/", name)}`.replace(/(?<=.)\/$/, "")
    : posix.normalize(`./${name}`).replace(/\/$/, "");
  if (normal === ".." || normal.startsWith("../"))
    throw fieldError("invalid", name, "the archive has an entry outside of its folder", REMEDY);
  return normal;
};

class Unpacker {
  readonly #root: number;
  readonly #target: string;
  readonly #firstId: number;
  readonly #options: UnpackOptions;
  /** Times of folders are set last, because new entries change them. */
  readonly #folders = new Map<string, Date>();
  /** The folder of the previous entry, if that was a file. The next file is usually in it too. */
  #lastFolder: { readonly name: string; readonly fd: number } | undefined;

  constructor(root: number, target: string, options: UnpackOptions) {
    this.#root = root;
    this.#target = target;
    this.#firstId = options.firstId ?? 0;
    this.#options = options;
  }

  async add(header: TarHeader, content: AsyncIterable<Uint8Array>): Promise<void> {
    const name = relativeName(header.name, this.#options.isRoot);
    this.#options.guard?.(ENTRY_BYTES);
    const isFolder = header.type === "directory";
    if (name === "." && !isFolder)
      throw fieldError("invalid", "archive", `its entry "${header.name}" would replace the folder itself`, REMEDY);
    // GNU tar writes a link to itself for a file that it gets twice.
    if (header.type === "link" && relativeName(header.linkname, this.#options.isRoot) === name) return;
    const owner = this.#ownerOf(header);
    if (header.type === "file") return this.#addFile(name, header, owner, content);
    this.closeLastFolder();
    using cleanup = new DisposableStack();
    const folder = cleanup.adopt(this.#openParent(name), closeFd);
    const path = pathIn(folder, posix.basename(name));
    if (!creatingAs(this.#firstId, () => this.#makeRoom(path, name, isFolder))) {
      if (header.type === "link") return creatingAs(this.#firstId, () => this.#link(header.linkname, path));
      creatingAs(this.#firstId, () => this.#makeEmpty(path, header));
    }
    if (name !== "." || this.#options.ownsFolder) this.#applyOwner(path, header, owner);
    if (isFolder && name !== ".") this.#folders.set(name, ownerOf(header).mtime);
  }

  finish(): void {
    for (const [name, time] of [...this.#folders].reverse()) {
      // A later entry or the container may have removed it.
      const folder = unlessGone(() => openFolder(this.#root, posix.join(this.#target, posix.dirname(name))));
      if (folder === undefined) continue;
      using cleanup = new DisposableStack();
      cleanup.adopt(folder, closeFd);
      unlessGone(() => lutimesSync(pathIn(folder, posix.basename(name)), time, time));
    }
  }

  /** Opens the folder of an entry. Creates it if the archive does not have it. */
  #openParent(name: string): number {
    return creatingAs(this.#firstId, () => makeFolder(this.#root, posix.join(this.#target, posix.dirname(name))));
  }

  /** Removes what has the entry's name already. Returns true if it is a folder that the entry describes too. */
  #makeRoom(path: RawPath, name: string, isFolder: boolean): boolean {
    const present = lstatSync(path, { throwIfNoEntry: false });
    if (present === undefined) return false;
    if (present.isDirectory() && isFolder) return true;
    if (this.#options.keepsKinds && present.isDirectory() !== isFolder) {
      const [old, other] = isFolder ? ["non-directory", "directory"] : ["directory", "non-directory"];
      throw fieldError("invalid", name, `cannot overwrite ${old} with ${other}`, "Remove it first");
    }
    removeTree(path);
    return false;
  }

  /** Creates a file at `path`. If something is there, the file gets another name for now. */
  #createFile(name: string): { readonly file: number; readonly path: RawPath; readonly part: RawPath } {
    const folderName = posix.dirname(name);
    if (this.#lastFolder?.name !== folderName) {
      this.closeLastFolder();
      this.#lastFolder = { name: folderName, fd: this.#openParent(name) };
    }
    const folder = this.#lastFolder.fd;
    const path = pathIn(folder, posix.basename(name));
    const { O_WRONLY, O_CREAT, O_EXCL, O_NOFOLLOW } = constants;
    const create = (part: RawPath) => ({
      file: openSync(part, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW, 0o600),
      path,
      part,
    });
    return creatingAs(this.#firstId, () => {
      try {
        return create(path);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
        return create(pathIn(folder, `.tswarm-${randomUUID()}.part`));
      }
    });
  }

  #replace(path: RawPath, name: string, part: RawPath): void {
    // ext4 would write the whole file to the disk during a rename that replaces another one.
    this.#makeRoom(path, name, false);
    renameSync(part, path);
  }

  /** A file whose data breaks off is removed, and does not replace the old one. */
  async #addFile(
    name: string,
    header: TarHeader,
    { uid, gid }: Owner,
    content: AsyncIterable<Uint8Array>,
  ): Promise<void> {
    const { mode, mtime } = ownerOf(header);
    const isSmall = header.size <= SMALL_FILE_BYTES;
    const { file, path, part } = this.#createFile(name);
    try {
      for await (const piece of content) {
        this.#options.guard?.(piece.length);
        if (isSmall) writeFileSync(file, piece);
        else await promisify(writeFile)(file, piece);
      }
      // First, because it clears set-user-ID bits and capabilities.
      fchownSync(file, uid, gid);
      this.#applyCapability(part, header);
      fchmodSync(file, mode);
      futimesSync(file, mtime, mtime);
      if (part !== path) creatingAs(this.#firstId, () => this.#replace(path, name, part));
    } catch (error) {
      // Otherwise its name belongs to a later file.
      if (fstatSync(file).nlink > 0) attempt(() => creatingAs(this.#firstId, () => unlinkSync(part)));
      throw error;
    } finally {
      if (isSmall) closeSync(file);
      else await promisify(close)(file);
    }
  }

  #applyCapability(path: RawPath, header: TarHeader): void {
    const capability = header.pax.size === 0 ? undefined : xattrsOf(header)[CAPABILITY];
    if (capability !== undefined) setXattr(path, CAPABILITY, capabilityOnNode(capability, this.#firstId));
  }

  closeLastFolder(): void {
    if (this.#lastFolder !== undefined) closeFd(this.#lastFolder.fd);
    this.#lastFolder = undefined;
  }

  #makeEmpty(path: RawPath, header: TarHeader): void {
    if (header.type === "directory") mkdirSync(path);
    else if (header.type === "symlink") symlinkSync(rawPath(header.linkname), path);
    else this.#makeNode(path, header);
  }

  #makeNode(path: RawPath, { name, type, devmajor, devminor }: TarHeader): void {
    const kind = NODE_KINDS[type];
    if (kind === undefined) throw fieldError("unsupported", name, `entries of type ${type} are unknown`, REMEDY);
    makeNode(path, kind | 0o600, devmajor, devminor);
  }

  #link(target: string, path: RawPath): void {
    const name = relativeName(target, this.#options.isRoot);
    using cleanup = new DisposableStack();
    const folder = cleanup.adopt(this.#openParent(name), closeFd);
    linkSync(pathIn(folder, posix.basename(name)), path);
  }

  #ownerOf(header: TarHeader): Owner {
    const { uid, gid } = this.#options.owner ?? ownerOf(header);
    return { uid: idOnNode(header.name, uid, this.#firstId), gid: idOnNode(header.name, gid, this.#firstId) };
  }

  #applyOwner(path: RawPath, header: TarHeader, { uid, gid }: Owner): void {
    const { mode, mtime } = ownerOf(header);
    // First, because it clears set-user-ID bits and capabilities.
    lchownSync(path, uid, gid);
    if (header.type !== "symlink") {
      this.#applyCapability(path, header);
      // chmod(2) follows links, and the container may just have put one here.
      using cleanup = new DisposableStack();
      const file = cleanup.adopt(openSync(path, O_PATH | constants.O_NOFOLLOW), closeSync);
      chmodSync(`/proc/self/fd/${file}`, mode);
    }
    lutimesSync(path, mtime, mtime);
  }
}

/**
 * Unpacks an archive (tar, optionally compressed) into an existing folder of the container. Entries replace files with the same
 * name, and folders keep their other files.
 * @param root the container's root folder
 * @throws TswarmError `invalid` if the archive is damaged or unsafe, and errors of the filesystem
 */
export const unpackFiles = async (
  root: number,
  folder: string,
  source: AsyncIterable<Uint8Array>,
  options: UnpackOptions,
): Promise<void> => {
  const unpacker = new Unpacker(root, folder, options);
  const shareTime = createTimeSharing();
  try {
    for await (const { header, content } of tarEntries(source, options.needsEnd)) {
      await unpacker.add(header, content);
      await shareTime();
    }
  } catch (error) {
    const { syscall, code } = error as NodeJS.ErrnoException;
    throw syscall === undefined || code === "ENAMETOOLONG" ? archiveError(error) : error;
  } finally {
    unpacker.closeLastFolder();
  }
  unpacker.finish();
};
