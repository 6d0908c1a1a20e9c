// Saves a volume of this node in a restic repository. A snapshot has the folder `_data` and the file `volume.json`.

import { lstatSync, mkdtempSync } from "node:fs";
import { join, resolve } from "node:path";
import { attempt } from "#base/attempt.ts";
import { removeFolders } from "#base/linux/remove-folders.ts";
import { openRepository, saveSnapshot } from "#base/linux/restic.ts";
import type { Repository } from "#base/restic-repository.ts";
import { copyConsistently, type Source } from "#node-agent/storage/volumes/backup/local-copy.ts";
import { checkFilesystem } from "#node-agent/storage/volumes/filesystem.ts";
import { type ClaimRoom, measure, type Progress } from "#node-agent/storage/volumes/room.ts";
import { mountView } from "#node-agent/storage/volumes/subpath.ts";
import { openFiles } from "#node-agent/storage/volumes/volume-files.ts";
import {
  checkVolumeName,
  DATA,
  isVolume,
  lastUse,
  REMOVED,
  readSpec,
  SPEC,
  writeSpec,
} from "#node-agent/storage/volumes/volume-folder.ts";
import { VolumeStep } from "#proto/gen/dispatcher.ts";
import type { BackupSnapshot } from "#proto/gen/types.ts";
import { snapshotFlags } from "#proto/model/backup.ts";

/** Managers give nodes more time than users, because a slow node is not a wrong repository. */
const OPEN_MS = 120_000;

export type Saving = Progress & {
  readonly repository: Repository;
  readonly snapshot: BackupSnapshot;
  /** Called when the repository is known to work, before any file is read. */
  prepare(): Promise<void>;
  /** Absent: the files are read while they may change. */
  readonly writers?: (Omit<Source, "files"> & { release(): void }) | undefined;
};

type SaveOptions = {
  /** The folder of all volumes. */
  readonly dir: string;
  readonly claimRoom: ClaimRoom;
  /** Throws `conflict` if the files of the volume are missing. */
  readonly requireFiles: (name: string) => void;
};

const NO_WRITERS: Saving["writers"] = {
  beforeLastPass: async () => {},
  whileHeld: (work) => work().then(() => true),
  release() {},
};

/** No other call for this volume may be in progress. */
export const saveVolume = async (options: SaveOptions, saving: Saving): Promise<BackupSnapshot> => {
  const { dir, claimRoom } = options;
  const { repository, signal } = saving;
  const { volume } = saving.snapshot;
  const folder = join(dir, volume);
  checkVolumeName(volume);
  await checkFilesystem(volume, folder);
  options.requireFiles(volume);
  using opened = await openFiles(dir, volume);
  const files = opened.path;
  // restic would leave out a file that is mounted.
  const writers = saving.writers ?? (opened.isFile ? NO_WRITERS : undefined);
  // No task is disturbed for a repository that does not work.
  await openRepository(repository, OPEN_MS);
  await saving.prepare();
  const spec = readSpec(folder)!;
  const space = await measure(files, "space", signal);
  // A restore fills the holes.
  const bytes = Math.max(space, await measure(files, "length", signal));
  await using cleanup = new AsyncDisposableStack();
  let saved = files;
  if (writers !== undefined) {
    const claim = cleanup.use(
      await claimRoom(space, "Free some space, or use consistent: none, which needs no copy", saving),
    );
    saved = cleanup.adopt(mkdtempSync(join(dir, REMOVED)), (copy) => removeFolders(copy));
    using view = mountView(dir, volume, files);
    const whileHeld: Source["whileHeld"] = async (work) => {
      const usedAt = lastUse(folder);
      return (await writers.whileHeld(work)) && lastUse(folder) === usedAt;
    };
    await copyConsistently({ ...writers, files: join(view.path, DATA), whileHeld }, saved, signal).finally(
      writers.release,
    );
    claim.written();
  }
  saving.onStep?.(VolumeStep.VOLUME_UPLOAD);
  const view = cleanup.use(mountView(dir, volume, saved));
  writeSpec(view.path, spec);
  const snapshot = { ...saving.snapshot, bytes, at: Date.now(), createdAt: spec.createdAt };
  /** A journal may have been created again meanwhile. */
  const hasVanished = (path: string): boolean => {
    const createdAt = attempt(
      () => lstatSync(resolve(view.path, path), { throwIfNoEntry: false })?.birthtimeMs ?? Date.now(),
    );
    return writers === undefined && isVolume(folder) && (createdAt ?? 0) >= snapshot.at;
  };
  // All files of a copy are new, so the snapshot before would not save any reading.
  const args = [...snapshotFlags(snapshot), ...(writers ? ["--force"] : []), DATA, SPEC];
  return { ...snapshot, id: await saveSnapshot(repository, args, { signal, cwd: view.path, hasVanished }) };
};
