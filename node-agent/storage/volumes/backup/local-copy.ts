// Copies the files of volumes as they were at one moment, while their tasks are held for as short a time as possible.

import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { fieldError, TswarmError } from "#base/errors.ts";
import { syncFilesystem } from "#base/linux/files.ts";
import { removeFolders } from "#base/linux/remove-folders.ts";
import { type ClaimRoom, measure, type Progress } from "#node-agent/storage/volumes/room.ts";
import { copyFolder, distrustChangedFiles } from "#node-agent/storage/volumes/rsync.ts";
import { mountView } from "#node-agent/storage/volumes/subpath.ts";
import { DATA, lastUse, REMOVED } from "#node-agent/storage/volumes/volume-folder.ts";

/** The tasks are held after a pass that was this short, because the last one will not take longer. */
const SHORT_PASS_MS = 2_000;
const MOST_PASSES = 3;

/** The containers continue by themselves after this time. */
export const HOLD_LIMIT_MS = 300_000;

export type Writers = {
  /** Called once, when most files are copied. */
  beforeLastPass?(): Promise<void>;
  /** Returns false if the files may have changed during `work`. */
  whileHeld(volumes: readonly string[], work: () => Promise<void>): Promise<boolean>;
  /** Called when the copy has ended, also with an error. */
  release?(): void;
};

export type Copying = Progress & {
  readonly writers: Writers;
  /** What users can do if the volumes are too large or too busy for a copy. */
  readonly remedy: string;
};

/** `dir` is the folder of all volumes. */
export type CopyOptions = { readonly dir: string; readonly claimRoom: ClaimRoom };

type Pair = { readonly volume: string; readonly from: string; readonly to: string };

const copyConsistently = async (dir: string, pairs: readonly Pair[], copying: Copying): Promise<void> => {
  const { writers, remedy, signal } = copying;
  const reason = `the files that keep changing can't be copied within ${HOLD_LIMIT_MS / 60_000} minutes`;
  const tooSlow = fieldError("conflict", "volume", reason, remedy);
  let passMs = Number.POSITIVE_INFINITY;
  for (let pass = 0; pass < MOST_PASSES && passMs > SHORT_PASS_MS; pass++) {
    const beganAt = Date.now();
    for (const { from, to } of pairs) {
      // The next write to a mapped page then changes the time of its file.
      await syncFilesystem(from);
      await copyFolder(from, to, signal);
      await distrustChangedFiles(to, beganAt, "delete");
    }
    passMs = Date.now() - beganAt;
  }
  if (passMs > HOLD_LIMIT_MS) throw tooSlow;
  await writers.beforeLastPass?.();
  const limit = AbortSignal.timeout(HOLD_LIMIT_MS);
  let problem = "";
  const lastPass = async (): Promise<void> => {
    for (const { from, to } of pairs)
      problem ||= await copyFolder(from, to, AbortSignal.any([signal, limit])).catch((error) =>
        Promise.reject(limit.aborted ? tooSlow : error),
      );
  };
  const volumes = pairs.map(({ volume }) => volume);
  const uses = (): string => volumes.map((volume) => lastUse(join(dir, volume))).join();
  const before = uses();
  if (!(await writers.whileHeld(volumes, lastPass)) || uses() !== before)
    throw new TswarmError(
      "unavailable",
      "a container with the volume was started, stopped or continued during the copy",
    );
  if (problem !== "") throw new TswarmError("internal", problem);
};

/**
 * Returns the folders of the copies, in the order of `sources`. They are deleted when the result is disposed.
 * No other call for these volumes may be in progress.
 */
export const copyVolumes = async (
  { dir, claimRoom }: CopyOptions,
  sources: readonly { readonly volume: string; readonly path: string }[],
  copying: Copying,
): Promise<AsyncDisposable & { readonly paths: readonly string[] }> => {
  let space = 0;
  for (const { path } of sources) space += await measure(path, "space", copying.signal);
  await using cleanup = new AsyncDisposableStack();
  const claim = cleanup.use(await claimRoom(space, `Free some space. ${copying.remedy}`, copying));
  using views = new DisposableStack();
  const pairs = sources.map(({ volume, path }) => ({
    volume,
    from: join(views.use(mountView(dir, volume, path)).path, DATA),
    to: cleanup.adopt(mkdtempSync(join(dir, REMOVED)), (copy) => removeFolders(copy)),
  }));
  await copyConsistently(dir, pairs, copying).finally(copying.writers.release);
  claim.written();
  return Object.assign(cleanup.move(), { paths: pairs.map(({ to }) => to) });
};
