// Saves volumes of this node in a restic repository. A snapshot has the folder `_data` and the file `volume.json`.

import { lstatSync } from "node:fs";
import { join, resolve } from "node:path";
import { attempt } from "#base/attempt.ts";
import { TswarmError } from "#base/errors.ts";
import { openRepository, saveSnapshot } from "#base/linux/restic.ts";
import type { Repository } from "#base/restic-repository.ts";
import { type CopyOptions, copyVolumes, type Writers } from "#node-agent/storage/volumes/backup/local-copy.ts";
import { checkFilesystem } from "#node-agent/storage/volumes/filesystem.ts";
import { measure, type Progress } from "#node-agent/storage/volumes/room.ts";
import { mountView } from "#node-agent/storage/volumes/subpath.ts";
import { openFiles, type VolumeFiles } from "#node-agent/storage/volumes/volume-files.ts";
import {
  checkVolumeName,
  DATA,
  isVolume,
  readSpec,
  SPEC,
  type VolumeSpec,
  writeSpec,
} from "#node-agent/storage/volumes/volume-folder.ts";
import { type SavedCompanion, VolumeStep } from "#proto/gen/dispatcher.ts";
import type { BackupSnapshot } from "#proto/gen/types.ts";
import { snapshotFlags } from "#proto/model/backup.ts";

/** Managers give nodes more time than users, because a slow node is not a wrong repository. */
const OPEN_MS = 120_000;

export type Part = {
  readonly snapshot: BackupSnapshot;
  /** Called when the repository is known to work, before any file is read. */
  prepare(): Promise<void>;
};

export type Saving = Progress &
  Part & {
    readonly repository: Repository;
    /** Absent: the files are read while they may change. */
    readonly writers?: Writers | undefined;
    /** Volumes that are copied at the same moment. One that fails is left out. */
    readonly companions?: readonly Part[];
    onCompanion?(result: SavedCompanion): void;
  };

type SaveOptions = CopyOptions & {
  /** Throws `conflict` if the files of the volume are missing. */
  readonly requireFiles: (name: string) => void;
};

type Opened = Part & VolumeFiles & { readonly volume: string; readonly spec: VolumeSpec };

const NO_WRITERS: Writers = { whileHeld: (_, work) => work().then(() => true) };

const open = async ({ dir, requireFiles }: SaveOptions, { snapshot, prepare }: Part): Promise<Opened> => {
  const { volume } = snapshot;
  const folder = join(dir, volume);
  checkVolumeName(volume);
  await checkFilesystem(volume, folder);
  requireFiles(volume);
  return { ...(await openFiles(dir, volume)), snapshot, prepare, volume, spec: readSpec(folder)! };
};

/** @param copy of the files, at the time `at` */
const upload = async (
  dir: string,
  { repository, signal }: Saving,
  { volume, spec, path, snapshot: asked }: Opened,
  { copy, at }: { readonly copy: string | undefined; readonly at: number },
): Promise<BackupSnapshot> => {
  const files = copy ?? path;
  // A restore fills the holes.
  const bytes = Math.max(await measure(files, "space", signal), await measure(files, "length", signal));
  using view = mountView(dir, volume, files);
  writeSpec(view.path, spec);
  const snapshot = { ...asked, bytes, at, createdAt: spec.createdAt };
  /** A journal may have been created again meanwhile. */
  const hasVanished = (name: string): boolean => {
    const createdAt = attempt(
      () => lstatSync(resolve(view.path, name), { throwIfNoEntry: false })?.birthtimeMs ?? Date.now(),
    );
    return copy === undefined && isVolume(join(dir, volume)) && (createdAt ?? 0) >= at;
  };
  // All files of a copy are new, so the snapshot before would not save any reading.
  const args = [...snapshotFlags(snapshot), ...(copy ? ["--force"] : []), DATA, SPEC];
  return { ...snapshot, id: await saveSnapshot(repository, args, { signal, cwd: view.path, hasVanished }) };
};

/** No other call for these volumes may be in progress. */
export const saveVolume = async (options: SaveOptions, saving: Saving): Promise<BackupSnapshot> => {
  const { repository, signal, companions = [], onCompanion } = saving;
  const orLeftOut = ({ snapshot: { volume } }: Part, work: () => Promise<unknown>): Promise<unknown> =>
    work().catch((error) => {
      signal.throwIfAborted();
      onCompanion?.({ volume, error: TswarmError.from(error).message });
    });
  await using cleanup = new AsyncDisposableStack();
  const main = cleanup.use(await open(options, saving));
  // No task is disturbed for a repository that does not work.
  await openRepository(repository, OPEN_MS);
  await main.prepare();
  const others: Opened[] = [];
  for (const part of companions)
    await orLeftOut(part, async () => {
      const opened = cleanup.use(await open(options, part));
      await opened.prepare();
      others.push(opened);
    });
  // restic would leave out a file that is mounted.
  const writers = saving.writers ?? (main.isFile ? NO_WRITERS : undefined);
  const remedy = "For a backup without a copy, use consistent: none, and write a dump with the command `before`";
  const copies = writers && cleanup.use(await copyVolumes(options, [main, ...others], { ...saving, writers, remedy }));
  const at = Date.now();
  saving.onStep?.(VolumeStep.VOLUME_UPLOAD);
  const saved = await upload(options.dir, saving, main, { copy: copies?.paths[0], at });
  for (const [i, other] of others.entries())
    await orLeftOut(other, async () => {
      const snapshot = await upload(options.dir, saving, other, { copy: copies?.paths[i + 1], at });
      onCompanion?.({ volume: other.volume, snapshot, error: "" });
    });
  return saved;
};
