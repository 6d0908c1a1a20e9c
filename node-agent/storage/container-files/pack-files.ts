// Writes files of a container to a tar archive. The container may change them meanwhile.
import {
  closeSync,
  constants,
  fstatSync,
  lstatSync,
  open,
  openSync,
  read,
  readFileSync,
  readlinkSync,
  readSync,
  type Stats,
  statfsSync,
} from "node:fs";
import { dirname } from "node:path";
import { promisify } from "node:util";
import { O_PATH } from "#base/linux/files.ts";
import { getXattr } from "#base/linux/special-files.ts";
import { decodeName, namesIn, type RawPath } from "#base/node/file-names.ts";
import { type EntryType, type NewEntry, paddingFor, tarEnd, tarHeader } from "#base/node/tar/write-header.ts";
import { checkLength, pathIn, unlessGone } from "#node-agent/containers/runtime/places.ts";
import { capabilityInContainer, idInContainer } from "#node-agent/containers/userns/file-ids.ts";
import { createTimeSharing, SMALL_FILE_BYTES } from "#node-agent/storage/container-files/small-files.ts";
import { isOpaque, isWhiteout } from "#node-agent/storage/images/layers/find-in-layers.ts";

type Pieces = AsyncGenerator<Uint8Array>;

const PIECE = 256 << 10;
const readLater = promisify(read);

/** Filesystems whose files only exist in the kernel or in memory (linux/magic.h). */
const KERNEL_FILESYSTEMS: ReadonlySet<number> = new Set([
  0x9fa0, // proc
  0x62656572, // sysfs
  0x01021994, // tmpfs
  0x1cd1, // devpts
  0x27e0eb, // cgroup
  0x63677270, // cgroup2
  0x19800202, // mqueue
]);

/** The name of a deleted file, and of a folder whose contents in lower layers are hidden (layer.md of the image-spec). */
const WHITEOUT = ".wh.";
const OPAQUE = ".wh..wh..opq";
export const CAPABILITY = "security.capability";

export type PackOptions = {
  /** The folder is the writable layer of a container: write overlayfs's marks for deleted files as an image layer has them. */
  readonly isLayer?: boolean;
  /** Names of entries to leave out. */
  readonly omitted?: ReadonlySet<string>;
  /** Files of the node to pack instead, by the names of entries. */
  readonly replaced?: ReadonlyMap<string, string>;
  /** Leave out the contents of all files and folders where something is mounted. */
  readonly isOneFilesystem?: boolean;
  /** The id that files of the container's root have. */
  readonly firstId?: number;
};

/** Device numbers as glibc splits them (bits/sysmacros.h). */
export const majorOf = (device: number): number => Math.floor(device / 256) & 0xfff;
export const minorOf = (device: number): number => (device & 0xff) | (Math.floor(device / 4096) & 0xffffff00);

export const typeOf = (stat: Stats): EntryType | undefined => {
  if (stat.isFile()) return "file";
  if (stat.isDirectory()) return "directory";
  if (stat.isSymbolicLink()) return "symlink";
  if (stat.isCharacterDevice()) return "character-device";
  if (stat.isBlockDevice()) return "block-device";
  if (stat.isFIFO()) return "fifo";
  // Sockets have no meaning without their process.
  return undefined;
};

const markOf = (name: string): Buffer =>
  tarHeader({ type: "file", name, mode: 0o644, uid: 0, gid: 0, mtime: new Date(0) });

/** Undefined if it is no file any more. */
const openFile = async (path: RawPath): Promise<number | undefined> => {
  const place = unlessGone(() => openSync(path, O_PATH | constants.O_NOFOLLOW));
  if (place === undefined) return undefined;
  using cleanup = new DisposableStack();
  cleanup.adopt(place, closeSync);
  // The container may just have put a device here, and opening one has effects on the host.
  if (!fstatSync(place).isFile()) return undefined;
  try {
    return openSync(`/proc/self/fd/${place}`, constants.O_RDONLY | constants.O_NONBLOCK);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EAGAIN") throw error;
    // A process has a lease on the file, and may keep it for 45 s (fcntl(2)).
    return await promisify(open)(`/proc/self/fd/${place}`, constants.O_RDONLY);
  }
};

/** The archive must get as many bytes as the header says, even if the file becomes shorter or longer meanwhile. */
export async function* contentOf(file: number, size: number, offset = 0): Pieces {
  for (let left = size; left > 0;) {
    const piece = Buffer.allocUnsafe(Math.min(left, PIECE));
    const position = offset + size - left;
    const bytesRead =
      size <= SMALL_FILE_BYTES
        ? readSync(file, piece, 0, piece.length, position)
        : (await readLater(file, piece, 0, piece.length, position)).bytesRead;
    const bytes = bytesRead === 0 ? piece.fill(0) : piece.subarray(0, bytesRead);
    left -= bytes.length;
    yield bytes;
  }
}

const mountIdOf = (path: RawPath): string | undefined => {
  using cleanup = new DisposableStack();
  const place = cleanup.adopt(openSync(path, O_PATH | constants.O_NOFOLLOW), closeSync);
  return /^mnt_id:.*/m.exec(readFileSync(`/proc/self/fdinfo/${place}`, "latin1"))?.[0];
};

/** The device does not tell: in overlayfs, files may have another one than their folder. @param path from `pathIn` */
const isMountPoint = (path: RawPath): boolean =>
  unlessGone(() => mountIdOf(path) !== mountIdOf(`${dirname(String(path))}/.`)) ?? true;

class Packer {
  readonly #options: PackOptions;
  readonly #shareTime = createTimeSharing();
  /** The first name of each file with several ones. */
  readonly #linked = new Map<string, string>();

  constructor(options: PackOptions) {
    this.#options = options;
  }

  #entryOf(type: EntryType, name: string, { mode, uid, gid, mtime }: Stats): NewEntry {
    const { firstId = 0 } = this.#options;
    return { type, name, mode, uid: idInContainer(uid, firstId), gid: idInContainer(gid, firstId), mtime };
  }

  async *pack(path: RawPath, name: string, parentDevice?: number): Pieces {
    if (this.#options.omitted?.has(name)) return;
    checkLength(name);
    await this.#shareTime();
    const stat = unlessGone(() => lstatSync(path));
    const type = stat && typeOf(stat);
    if (stat === undefined || type === undefined) return;
    const isHidden =
      type === "file" && this.#options.isOneFilesystem && stat.dev !== parentDevice && isMountPoint(path);
    if (isHidden) yield tarHeader(this.#entryOf(type, name, stat));
    else if (type === "file") yield* this.#packFile(this.#options.replaced?.get(name) ?? path, name);
    else if (type === "directory") yield* this.#packFolder(path, name, stat, parentDevice);
    else if (type === "symlink") {
      const target = unlessGone(() => readlinkSync(path, "latin1"));
      if (target !== undefined) yield tarHeader({ ...this.#entryOf(type, name, stat), linkname: decodeName(target) });
    } else if (this.#options.isLayer && isWhiteout(stat)) {
      const at = name.lastIndexOf("/") + 1;
      yield markOf(`${name.slice(0, at)}${WHITEOUT}${name.slice(at)}`);
    } else
      yield tarHeader({
        ...this.#entryOf(type, name, stat),
        devmajor: majorOf(stat.rdev),
        devminor: minorOf(stat.rdev),
      });
  }

  async *#packFolder(path: RawPath, name: string, stat: Stats, parentDevice: number | undefined): Pieces {
    const { isLayer, isOneFilesystem } = this.#options;
    const folderName = name === "" || name === "/" ? name : `${name}/`;
    if (name !== "") yield tarHeader(this.#entryOf("directory", folderName, stat));
    const isMount = parentDevice !== undefined && parentDevice !== stat.dev;
    if (isMount && (isOneFilesystem || KERNEL_FILESYSTEMS.has(statfsSync(path).type))) return;
    const { O_RDONLY, O_DIRECTORY, O_NOFOLLOW } = constants;
    const folder = unlessGone(() => openSync(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW));
    if (folder === undefined) return;
    using cleanup = new DisposableStack();
    cleanup.adopt(folder, closeSync);
    if (isLayer && isOpaque(pathIn(folder, "."))) yield markOf(`${folderName}${OPAQUE}`);
    for (const child of namesIn(pathIn(folder, ".")))
      yield* this.pack(pathIn(folder, child), folderName + child, stat.dev);
  }

  async *#packFile(path: RawPath, name: string): Pieces {
    const file = await openFile(path);
    if (file === undefined) return;
    using cleanup = new DisposableStack();
    cleanup.adopt(file, closeSync);
    const stat = fstatSync(file);
    const first = stat.nlink > 1 ? this.#linked.get(`${stat.dev}:${stat.ino}`) : undefined;
    if (first !== undefined) {
      yield tarHeader({ ...this.#entryOf("link", name, stat), linkname: first });
      return;
    }
    if (stat.nlink > 1) this.#linked.set(`${stat.dev}:${stat.ino}`, name);
    const capability = getXattr(file, CAPABILITY);
    const xattrs = capability && { [CAPABILITY]: capabilityInContainer(capability, this.#options.firstId ?? 0) };
    yield tarHeader({ ...this.#entryOf("file", name, stat), size: stat.size, xattrs });
    yield* contentOf(file, stat.size);
    const padding = paddingFor(stat.size);
    if (padding.length > 0) yield padding;
  }
}

/**
 * Yields a tar archive of a file or folder. Folders that are mounts of kernel filesystems, such as /proc, stay empty.
 * @param path from `places.ts`
 * @param name the name of the first entry, such as "etc". Empty: the archive has the contents of the folder without itself
 */
export async function* packFiles(path: RawPath, name: string, options: PackOptions = {}): Pieces {
  yield* new Packer(options).pack(path, name);
  yield tarEnd();
}
