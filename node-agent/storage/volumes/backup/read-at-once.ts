// Reads a volume for an archive or a clone, with the files of one moment.

import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import { type CopyOptions, copyVolumes, type Writers } from "#node-agent/storage/volumes/backup/local-copy.ts";
import { openFiles } from "#node-agent/storage/volumes/volume-files.ts";
import { lastUse } from "#node-agent/storage/volumes/volume-folder.ts";

export type Reading = {
  readonly volume: string;
  /** Absent if no container writes to the volume. */
  readonly writers: Writers | undefined;
  readonly signal: AbortSignal;
};

/** A folder. `requireUnchanged` throws `conflict` if a task may have written to it since it was opened. */
export type Moment = AsyncDisposable & { readonly path: string; requireUnchanged(): void };

/** No backup of the volume may be in progress. */
export const openMoment = async (options: CopyOptions, { volume, writers, signal }: Reading): Promise<Moment> => {
  await using cleanup = new AsyncDisposableStack();
  const folder = join(options.dir, volume);
  const usedAt = lastUse(folder);
  let { path } = cleanup.use(await openFiles(options.dir, volume));
  if (writers !== undefined) {
    const remedy = "For an archive without a copy, stop the containers that write to the volume";
    path = cleanup.use(await copyVolumes(options, [{ volume, path }], { writers, signal, remedy })).paths[0]!;
  }
  const requireUnchanged = (): void => {
    if (writers === undefined && lastUse(folder) !== usedAt)
      throw fieldError("conflict", "volume", `${volume} was used or removed meanwhile`, "Try again");
  };
  return Object.assign(cleanup.move(), { path, requireUnchanged });
};
