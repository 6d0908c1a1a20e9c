// The folder of a volume on disk:
//   _data         its files, as in Docker. A bind mount has them at a path of the host, see host-paths.ts
//   _new, _ready  the image's files on their way into _data, see image-files.ts
//   volume.json   its options, labels and owners
//   move.json     from its arrival by a move until a task uses it, see moves.ts
//   restore.id    if a snapshot was restored, see backup/restore.ts
//   mount-…       where a filesystem with driver options is mounted, one folder for each set of options
// A filesystem may be mounted at each of these folders, also at that of the volume. If its server is down, reading it would
// block the agent. So call `checkFilesystem` before the functions that read a folder.

import { createHash } from "node:crypto";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { attempt } from "#base/attempt.ts";
import { decodeOrThrow, fieldError } from "#base/errors.ts";
import { mountPoints } from "#base/linux/mount-table.ts";
import { syncFolder, unlessMissing, writeFileDurably } from "#base/node/files.ts";
import type { DriverOptions } from "#node-agent/storage/volumes/filesystem.ts";
import type { Owner } from "#node-agent/storage/volumes/owners.ts";
import { Volume } from "#proto/gen/control.ts";
import { boundPath } from "#proto/model/data.ts";
import { isNot } from "#proto/model/reasons.ts";
import { isVolumeName } from "#specs/container/mount-text.ts";

export type VolumeSpec = {
  readonly driverOpts: DriverOptions;
  readonly labels: Readonly<Record<string, string>>;
  /** Unix time in ms. */
  readonly createdAt: number;
  /** Missing until a replica writes to the volume. */
  readonly owners?: readonly Owner[];
  /** Of a bind mount, or a volume with the option `bind`: where its files are, unless the folder has `_data`. */
  readonly hostPath?: string | undefined;
  /** The mount point of the filesystem with `hostPath`. */
  readonly disk?: string | undefined;
  /** Tells the folder at `hostPath` from one that was created there later. */
  readonly inode?: string | undefined;
  /** From its arrival by a move until a task uses it: its `hostPath` on the former node. */
  readonly origin?: string | undefined;
  readonly container?: ContainerFiles | undefined;
  readonly seed?: Seed | undefined;
};

/** See container-files.ts. The files are at `path` below `root`. Those that the container has written are also below `written`. */
export type ContainerFiles = Readonly<Record<"taskDir" | "root" | "written" | "path", string>>;

/** See pristine-volumes.ts. The digest of the image whose files the volume has got, and the hash of their list. */
export type Seed = Readonly<Record<"image" | "hash", string>>;

/** Empty unless the volume's files belong at a path of the host. */
export const hostPathOf = (spec: VolumeSpec | undefined): string =>
  spec === undefined ? "" : boundPath(spec.driverOpts) || (spec.hostPath ?? "");

/** The container that still has the volume's files. */
export const containerOf = (spec: VolumeSpec | undefined): ContainerFiles | undefined =>
  spec?.container && existsSync(spec.container.root) ? spec.container : undefined;

/** The prefix of the folders of removed volumes, and of files that are not complete yet. It can't be that of a volume. */
export const REMOVED = ".removed-";
export const DATA = "_data";
export const SPEC = "volume.json";
export const MOVE_RECORD = "move.json";
/** It has the id of the restore that has created the volume. */
export const RESTORE_RECORD = "restore.id";
const MOUNT = "mount-";

export const checkVolumeName = (name: string): void => {
  if (!isVolumeName(name))
    throw fieldError(
      "invalid",
      "volume",
      isNot(name, "a name of a volume"),
      "Use letters, digits, dots, dashes and underscores",
    );
};

export const hasOptions = (options: DriverOptions): boolean => Object.keys(options).length > 0;

/** Where the files of a volume with these options are. */
export const filesPath = (folder: string, options: DriverOptions): string => {
  if (!hasOptions(options)) return join(folder, DATA);
  const sorted = JSON.stringify(Object.entries(options).sort());
  return join(folder, MOUNT + createHash("sha256").update(sorted).digest("hex").slice(0, 16));
};

/** ENOTDIR: Docker has files beside the folders of its volumes, which somebody may have copied. */
const entriesOf = (folder: string): string[] => unlessMissing(() => readdirSync(folder), ["ENOENT", "ENOTDIR"]) ?? [];

/** Where filesystems with driver options are mounted now. */
export const mountedFilesystems = (folder: string): string[] => mountPoints(join(folder, MOUNT));

/** Whether there is a volume in this folder, even if its options can't be read. */
export const isVolume = (folder: string): boolean => {
  try {
    return entriesOf(folder).some((name) => name === SPEC || name === DATA);
  } catch {
    // The disk is damaged, for example. Other nodes must not replace the volume by an empty one.
    return true;
  }
};

const readOwner = ({ service, slot }: Owner): Owner => {
  if (typeof service === "string" && slot >>> 0 === slot) return { service, slot };
  throw new TypeError("an owner has no service or slot");
};

/** Whether the volume's files are in its folder. Such a volume has no options. */
export const hasOwnFiles = (folder: string): boolean => entriesOf(folder).includes(DATA);

/** Whether a move or restore has brought the files in `_data`. */
export const hasArrived = (folder: string): boolean => {
  const { origin, hostPath } = attempt(() => readSpec(folder)) ?? {};
  return hasOwnFiles(folder) && Boolean(origin || hostPath || existsSync(join(folder, RESTORE_RECORD)));
};

/** Empty if they are unknown, for example because the file is damaged. */
export const ownersOf = (folder: string): readonly Owner[] => attempt(() => readSpec(folder)?.owners) ?? [];

/** Returns undefined if there is no such volume. Throws an error that names the file if it is damaged. */
export const readSpec = (folder: string): VolumeSpec | undefined => {
  const entries = entriesOf(folder);
  const path = join(folder, SPEC);
  if (entries.includes(SPEC))
    return decodeOrThrow("internal", path, () => {
      const { owners, ...stored } = JSON.parse(readFileSync(path, "utf8"));
      const { driverOpts, labels, createdAt } = Volume.fromPartial(stored);
      return { ...stored, driverOpts, labels, createdAt, ...(owners && { owners: owners.map(readOwner) }) };
    });
  // The agent ended while it created the volume for a task, or somebody has copied the folder from Docker.
  if (!entries.includes(DATA)) return undefined;
  return { driverOpts: {}, labels: {}, createdAt: Math.floor(statSync(folder).mtimeMs) };
};

export const writeSpec = (folder: string, spec: VolumeSpec): void => {
  mkdirSync(folder, { recursive: true });
  // The options may contain a password.
  writeFileDurably(join(folder, SPEC), JSON.stringify(spec), 0o600);
};

/**
 * Records that a task begins or stops to use the volume. The time is that of the file with its options, which is created if
 * the folder was copied from Docker. Does nothing if there is no such volume.
 */
export const markUsed = (folder: string): void => {
  const path = join(folder, SPEC);
  const now = new Date();
  // No move may take the volume back any more, whatever a restored state says.
  rmSync(join(folder, MOVE_RECORD), { force: true });
  if (existsSync(path)) {
    utimesSync(path, now, now);
    return;
  }
  const spec = readSpec(folder);
  if (spec !== undefined) writeSpec(folder, spec);
};

/** When the volume was used last: Unix time in ms. 0 if that is unknown, for example because the disk is damaged. */
export const lastUse = (folder: string): number => attempt(() => Math.floor(statSync(join(folder, SPEC)).mtimeMs)) ?? 0;

const writeVolume = (folder: string, spec: VolumeSpec): void => {
  if (!hasOptions(spec.driverOpts)) mkdirSync(join(folder, DATA), { recursive: true, mode: 0o755 });
  writeSpec(folder, spec);
};

/**
 * Creates a volume. It is empty until a task uses it, as in Docker. If the disk is full or the agent ends meanwhile, no volume
 * without its labels and options is left.
 */
export const createVolume = (folder: string, spec: VolumeSpec): void => {
  if (existsSync(folder)) {
    writeVolume(folder, spec);
    return;
  }
  const unfinished = mkdtempSync(join(dirname(folder), REMOVED));
  try {
    chmodSync(unfinished, 0o755);
    writeVolume(unfinished, spec);
    renameSync(unfinished, folder);
  } catch (error) {
    rmSync(unfinished, { recursive: true, force: true });
    throw error;
  }
  syncFolder(dirname(folder));
};
