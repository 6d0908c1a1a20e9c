// What this node reports about its volumes. It is kept in memory, so the change of one volume reads no others.
//
// A volume of a service also has an empty file in a folder outside of the volumes, which only a command deletes. So the node
// notices without the managers that files are missing, for example because their disk was not mounted.

import { statSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";
import { fieldError } from "#base/errors.ts";
import { isMounted, mountPoints } from "#node-agent/volumes/filesystem.ts";
import { Marks, namesIn } from "#node-agent/volumes/marks.ts";
import { DATA, hasOptions, hasOwnFiles, isVolume, lastUse, readSpec } from "#node-agent/volumes/volume-folder.ts";
import { VolumeRecord } from "#proto/gen/types.ts";
import { lossRemedy } from "#proto/model/lost-data.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { isVolumeName } from "#specs/container/mount-text.ts";

export class Inventory {
  readonly #dir: string;
  readonly #expected: Marks;
  /** The volumes of services that were last seen on a disk of their own. */
  readonly #onDisks: Marks;
  readonly #records = new Map<string, VolumeRecord>();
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
    this.scan();
    this.#onFound = onFound;
  }

  /** By name, as they were read last. */
  get records(): ReadonlyMap<string, VolumeRecord> {
    return this.#records;
  }

  /** Reads one volume again. */
  refresh(name: string, mounts = mountPoints(join(this.#dir, name))): VolumeRecord | undefined {
    const hasDisk = this.#hasDisk(name, mounts);
    // If the node's disk is full, the next scan tries again.
    if (hasDisk && this.#expected.has(name)) attempt(() => this.#onDisks.add(name));
    const isOtherFilesystem = mounts.includes(join(this.#dir, name));
    // The server of another filesystem may be down.
    const isMissing = this.#expected.has(name) && this.#hadFiles.get(name) === false;
    const record = isOtherFilesystem ? VolumeRecord.fromPartial({ name, isMissing }) : this.#read(name, hasDisk);
    if (record === undefined) this.#records.delete(name);
    else this.#records.set(name, record);
    return record;
  }

  /** The names that are volumes, or may be ones. */
  candidates(): string[] {
    return [
      ...new Set([...namesIn(this.#dir), ...this.#expected.names, ...this.#onDisks.names, ...this.#records.keys()]),
    ];
  }

  /** Reads these folders again. Returns the names of those that are volumes, sorted. */
  scan(names = this.candidates()): string[] {
    const mounts = mountPoints(`${this.#dir}/`);
    const exists = (name: string): boolean => this.#check(name, mounts) !== undefined;
    return names.filter(isVolumeName).filter(exists).sort();
  }

  /** From now on, the volume counts as missing while it has no files. */
  expect(name: string): void {
    if (this.#expected.has(name)) return;
    const folder = join(this.#dir, name);
    const mounts = mountPoints(folder);
    if (this.#hasDisk(name, mounts)) this.#onDisks.add(name);
    // A new disk gets its files with the first task.
    if (!mounts.includes(folder) || this.#hadFiles.get(name)) this.#expected.add(name);
  }

  /** For a volume whose files a command has created. */
  replaced(name: string): void {
    this.#onDisks.delete(name);
  }

  /** For a volume that a command has removed or given up. */
  forget(name: string): void {
    this.#hadFiles.delete(name);
    this.#expected.delete(name);
    this.#onDisks.delete(name);
  }

  /** Throws `conflict` if the files are missing. Call `checkFilesystem` first. */
  requireFiles(name: string): void {
    const folder = join(this.#dir, name);
    if (isMounted(folder) && this.#hadFiles.get(name) !== hasOwnFiles(folder)) {
      this.#hadFiles.set(name, hasOwnFiles(folder));
      this.#onFound(name);
    }
    if (!(this.#expected.has(name) || this.#onDisks.has(name)) || !this.#check(name)?.isMissing) return;
    const remedy = `If they are on another disk, mount it. ${lossRemedy(name)}`;
    throw fieldError("conflict", "volume", `the files of ${name} are missing`, remedy);
  }

  #check(name: string, mounts?: string[]): VolumeRecord | undefined {
    const before = this.#records.get(name);
    const after = this.refresh(name, mounts);
    if (before?.isMissing !== after?.isMissing) this.#onFound(name);
    return after;
  }

  #hasDisk(name: string, mounts: readonly string[]): boolean {
    return mounts.includes(join(this.#dir, name)) || mounts.includes(join(this.#dir, name, DATA));
  }

  /** For a volume without a mount. What a disk has covered is empty or outdated, unless somebody has copied files there since. */
  #lacksDisk(name: string): boolean {
    if (!this.#onDisks.has(name)) return false;
    const files = join(this.#dir, name, DATA);
    const isFilled = attempt(() => statSync(files).ctimeMs > this.#onDisks.addedAt(name) && namesIn(files).length > 0);
    if (isFilled) attempt(() => this.replaced(name));
    return !isFilled;
  }

  #read(name: string, hasDisk: boolean): VolumeRecord | undefined {
    const folder = join(this.#dir, name);
    const lacksFolder = this.#expected.has(name) && attempt(() => hasOwnFiles(folder)) === false;
    if (lacksFolder || (!hasDisk && this.#lacksDisk(name))) return VolumeRecord.fromPartial({ name, isMissing: true });
    if (!isVolume(folder)) return undefined;
    const { createdAt, labels, owners = [], driverOpts = {} } = attempt(() => readSpec(folder)) ?? {};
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
