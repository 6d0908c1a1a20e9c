// What this node reports about its volumes. It is kept in memory, so the change of one volume reads no others.
//
// A volume of a service also has an empty file in a folder outside of the volumes, which only a command deletes. So the node
// notices without the managers that files are missing, for example because their disk was not mounted.

import { mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";
import { fieldError } from "#base/errors.ts";
import { syncFolder, unlessMissing } from "#base/node/files.ts";
import { isMounted, mountPoints } from "#node-agent/volumes/filesystem.ts";
import { hasOptions, hasOwnFiles, isVolume, lastUse, readSpec } from "#node-agent/volumes/volume-folder.ts";
import { VolumeRecord } from "#proto/gen/types.ts";
import { lossRemedy } from "#proto/model/lost-data.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { isVolumeName } from "#specs/container/mount-text.ts";

const namesIn = (dir: string): string[] => unlessMissing(() => readdirSync(dir)) ?? [];

export class Inventory {
  readonly #dir: string;
  readonly #expectedDir: string;
  readonly #expected: Set<string>;
  readonly #records = new Map<string, VolumeRecord>();
  /** Whether volumes that are other filesystems had files when they were read last. */
  readonly #hadFiles = new Map<string, boolean>();
  #onFound = (_name: string): void => {};

  /**
   * @param dir the folder of all volumes
   * @param onFound called when a volume has appeared or vanished without a call of `refresh`
   */
  constructor(dir: string, expectedDir: string, onFound: (name: string) => void) {
    this.#dir = dir;
    this.#expectedDir = expectedDir;
    this.#expected = new Set(namesIn(expectedDir));
    this.scan();
    this.#onFound = onFound;
  }

  /** By name, as they were read last. */
  get records(): ReadonlyMap<string, VolumeRecord> {
    return this.#records;
  }

  /** Reads one volume again. */
  refresh(name: string, isOtherFilesystem = isMounted(join(this.#dir, name))): VolumeRecord | undefined {
    // The server of another filesystem may be down.
    const isMissing = this.#expected.has(name) && this.#hadFiles.get(name) === false;
    const record = isOtherFilesystem ? VolumeRecord.fromPartial({ name, isMissing }) : this.#read(name);
    if (record === undefined) this.#records.delete(name);
    else this.#records.set(name, record);
    return record;
  }

  /** The names that are volumes, or may be ones. */
  candidates(): string[] {
    return [...new Set([...namesIn(this.#dir), ...this.#expected, ...this.#records.keys()])];
  }

  /** Reads these folders again. Returns the names of those that are volumes, sorted. */
  scan(names = this.candidates()): string[] {
    const mounted = new Set(mountPoints(`${this.#dir}/`));
    const exists = (name: string): boolean => this.#check(name, mounted.has(join(this.#dir, name))) !== undefined;
    return names.filter(isVolumeName).filter(exists).sort();
  }

  /** From now on, the volume counts as missing while it has no files. */
  expect(name: string): void {
    if (this.#expected.has(name)) return;
    // A new disk gets its files with the first task.
    if (isMounted(join(this.#dir, name)) && !this.#hadFiles.get(name)) return;
    mkdirSync(this.#expectedDir, { recursive: true });
    writeFileSync(join(this.#expectedDir, name), "");
    this.#expected.add(name);
  }

  /** For a volume that a command has removed or given up. */
  forget(name: string): void {
    this.#hadFiles.delete(name);
    if (!this.#expected.has(name)) return;
    rmSync(join(this.#expectedDir, name), { force: true });
    this.#expected.delete(name);
    syncFolder(this.#expectedDir);
  }

  /** Throws `conflict` if the files are missing. Call `checkFilesystem` first. */
  requireFiles(name: string): void {
    const folder = join(this.#dir, name);
    if (isMounted(folder) && this.#hadFiles.get(name) !== hasOwnFiles(folder)) {
      this.#hadFiles.set(name, hasOwnFiles(folder));
      this.#onFound(name);
    }
    if (!this.#expected.has(name) || !this.#check(name)?.isMissing) return;
    const remedy = `If they are on another disk, mount it. ${lossRemedy(name)}`;
    throw fieldError("conflict", "volume", `the files of ${name} are missing`, remedy);
  }

  #check(name: string, isOtherFilesystem?: boolean): VolumeRecord | undefined {
    const before = this.#records.get(name);
    const after = this.refresh(name, isOtherFilesystem);
    if (before?.isMissing !== after?.isMissing) this.#onFound(name);
    return after;
  }

  #read(name: string): VolumeRecord | undefined {
    const folder = join(this.#dir, name);
    if (this.#expected.has(name) && attempt(() => hasOwnFiles(folder)) === false)
      return VolumeRecord.fromPartial({ name, isMissing: true });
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
