// What this node reports about its volumes. It is kept in memory, so the change of one volume reads no others.
//
// A volume of a service also has an empty file in a folder outside of the volumes, which only a command deletes. So the node
// notices without the managers that files are missing, for example because their disk was not mounted.

import { join } from "node:path";
import { attempt } from "#base/attempt.ts";
import { fieldError } from "#base/errors.ts";
import { isMounted, mountPoints } from "#base/linux/mount-table.ts";
import { listFolder } from "#base/node/files.ts";
import { hasHostFiles, isBlank, isOnServer, isRecreated } from "#node-agent/storage/volumes/host-paths.ts";
import { Marks } from "#node-agent/storage/volumes/marks.ts";
import {
  DATA,
  hasOptions,
  hasOwnFiles,
  isVolume,
  lastUse,
  readSpec,
  type VolumeSpec,
} from "#node-agent/storage/volumes/volume-folder.ts";
import { VolumeRecord } from "#proto/gen/types.ts";
import { isNetworkType } from "#proto/model/data.ts";
import { lossRemedy } from "#proto/model/lost-data.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { isVolumeName } from "#specs/container/mount-text.ts";

/** Its files are on a server or a device. If that is gone, the mount fails. */
const isRemote = (spec: VolumeSpec | undefined): boolean => hasOptions(spec?.driverOpts ?? {}) && !spec?.hostPath;

/** A task may write its first files within this time. */
const FIRST_WRITE_MS = 30_000;

export class Inventory {
  readonly #dir: string;
  readonly #expected: Marks;
  /** The volumes of services that were last seen on another disk. Without it, their folder is empty or outdated. */
  readonly #onDisks: Marks;
  /** Those that a command has let go on without their disk. If it returns, it covers them with outdated files. */
  readonly #offDisks: Marks;
  /** Those whose path of the host was empty when it was read last. A new, empty folder there loses nothing. */
  readonly #blank: Marks;
  readonly #records = new Map<string, VolumeRecord>();
  readonly #onServers = new Set<string>();
  /** Whether volumes that are other filesystems had files when they were read last. */
  readonly #hadFiles = new Map<string, boolean>();
  #onFound = (_name: string): void => {};

  /**
   * @param dir the folder of all volumes
   * @param marksPrefix the beginning of the paths of the folders with marks
   * @param onFound called when a volume has appeared or vanished without a call of `refresh`
   */
  constructor(dir: string, marksPrefix: string, onFound: (name: string) => void) {
    this.#dir = dir;
    this.#expected = new Marks(`${marksPrefix}-expected`);
    this.#onDisks = new Marks(`${marksPrefix}-mounted`);
    this.#offDisks = new Marks(`${marksPrefix}-unmounted`);
    this.#blank = new Marks(`${marksPrefix}-empty`);
    this.scan();
    this.#onFound = onFound;
  }

  /** By name, as they were read last. */
  get records(): ReadonlyMap<string, VolumeRecord> {
    return this.#records;
  }

  /** The names of those whose driver options name a server. */
  get onServers(): ReadonlySet<string> {
    return this.#onServers;
  }

  /** Reads one volume again. */
  refresh(name: string, mounts = mountPoints(this.#dir)): VolumeRecord | undefined {
    this.#onServers.delete(name);
    const record = this.#read(name, mounts);
    const isOnDisk = record?.isMissing === false && this.#expected.has(name) && this.#hasDisk(name, mounts);
    // If the node's disk is full, the next scan tries again.
    if (isOnDisk) attempt(() => this.#onDisks.add(name));
    if (record === undefined) this.#records.delete(name);
    else this.#records.set(name, record);
    return record;
  }

  /** The names that are volumes, or may be ones. */
  candidates(): string[] {
    return [
      ...new Set([...listFolder(this.#dir), ...this.#expected.names, ...this.#onDisks.names, ...this.#records.keys()]),
    ];
  }

  /** Reads these folders again. Returns the names of those that are volumes, sorted. */
  scan(names = this.candidates()): string[] {
    const mounts = mountPoints(this.#dir);
    const exists = (name: string): boolean => this.#check(name, mounts) !== undefined;
    return names.filter(isVolumeName).filter(exists).sort();
  }

  isExpected(name: string): boolean {
    return this.#expected.has(name);
  }

  /** From now on, the volume counts as missing while it has no files. */
  expect(name: string): void {
    if (this.#expected.has(name)) return;
    const folder = join(this.#dir, name);
    if (this.#records.get(name)?.hasOptions && isRemote(readSpec(folder))) return;
    const mounts = mountPoints(this.#dir);
    if (this.#hasDisk(name, mounts)) {
      this.#onDisks.add(name);
      this.#offDisks.delete(name);
    }
    // A new disk gets its files with the first task.
    if (!mounts.includes(folder) || this.#hadFiles.get(name)) this.#expected.add(name);
  }

  /** A command has decided that the files which the folder has now are the right ones. */
  adopt(name: string): void {
    if (this.#hasDisk(name)) this.#offDisks.delete(name);
    else if (this.#onDisks.has(name)) {
      this.#offDisks.add(name);
      this.#onDisks.delete(name);
    }
  }

  /** For a missing volume whose loss a command has accepted. */
  giveUp(name: string): void {
    this.adopt(name);
    this.#hadFiles.delete(name);
    this.#expected.delete(name);
  }

  /** For a volume that a command has removed. */
  forget(name: string): void {
    this.#hadFiles.delete(name);
    for (const marks of [this.#expected, this.#onDisks, this.#offDisks, this.#blank]) marks.delete(name);
  }

  /** Throws `conflict` if the files are missing. Call `checkFilesystem` first. */
  requireFiles(name: string): void {
    const folder = join(this.#dir, name);
    if (isMounted(folder) && this.#hadFiles.get(name) !== hasOwnFiles(folder)) {
      this.#hadFiles.set(name, hasOwnFiles(folder));
      this.#onFound(name);
    }
    if (!(this.#expected.has(name) || this.#onDisks.has(name)) || !this.#check(name)?.isMissing) return;
    const path = isMounted(folder) ? undefined : attempt(() => readSpec(folder)?.hostPath);
    const remedy =
      this.#offDisks.has(name) && this.#hasDisk(name)
        ? `Unmount the disk that covers them. To use its files instead: tsctl volume accept-loss ${name}`
        : `If they are on another disk, mount it${path ? ". If they were moved, put them back" : ""}. ${lossRemedy(name)}`;
    throw fieldError("conflict", "volume", `the files of ${name} are missing${path ? ` from ${path}` : ""}`, remedy);
  }

  #check(name: string, mounts?: string[]): VolumeRecord | undefined {
    const before = this.#records.get(name);
    const after = this.refresh(name, mounts);
    if (before?.isMissing !== after?.isMissing) this.#onFound(name);
    return after;
  }

  #hasDisk(name: string, mounts = mountPoints(this.#dir)): boolean {
    return [this.#dir, join(this.#dir, name), join(this.#dir, name, DATA)].some((path) => mounts.includes(path));
  }

  #hasFiles(name: string): boolean {
    const folder = join(this.#dir, name);
    if (hasOwnFiles(folder)) return true;
    const spec = readSpec(folder);
    if (isRemote(spec)) return true;
    if (spec === undefined || !hasHostFiles(spec)) return false;
    if (isOnServer(spec.hostPath!)) return true;
    // A new folder with files may be a copy.
    if (!isBlank(spec.hostPath!)) this.#blank.delete(name);
    else if (isRecreated(spec)) return this.#blank.has(name);
    else if (Date.now() - lastUse(folder) > FIRST_WRITE_MS) this.#blank.add(name);
    return true;
  }

  #read(name: string, mounts: string[]): VolumeRecord | undefined {
    const folder = join(this.#dir, name);
    const isExpected = this.#expected.has(name);
    // The server of another filesystem may be down.
    const isOtherFilesystem = mounts.includes(folder);
    const hasFiles = () => (isOtherFilesystem ? this.#hadFiles.get(name) : attempt(() => this.#hasFiles(name)));
    const isElsewhere = this.#hasDisk(name, mounts) ? isExpected && this.#offDisks.has(name) : this.#onDisks.has(name);
    const isMissing = isElsewhere || (isExpected && hasFiles() === false);
    if (isMissing || isOtherFilesystem) return VolumeRecord.fromPartial({ name, isMissing });
    if (!isVolume(folder)) return undefined;
    const { createdAt, labels, owners = [], driverOpts = {} } = attempt(() => readSpec(folder)) ?? {};
    if (isNetworkType(driverOpts.type ?? "")) this.#onServers.add(name);
    return VolumeRecord.fromPartial({
      name,
      createdAt,
      owners: owners.map((owner) => ({ volume: name, ...owner })),
      stack: labels?.[STACK_LABEL],
      hasOptions: hasOptions(driverOpts),
      usedAt: lastUse(folder),
    });
  }
}
