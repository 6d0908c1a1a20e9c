// Copies the files of a volume as they were at one moment, while its tasks are held for as short a time as possible.

import { fieldError, TswarmError } from "#base/errors.ts";
import { syncFilesystem } from "#base/linux/files.ts";
import { copyFolder, distrustChangedFiles } from "#node-agent/storage/volumes/rsync.ts";

/** The tasks are held after a pass that was this short, because the last one will not take longer. */
const SHORT_PASS_MS = 2_000;
const MOST_PASSES = 3;

/** The containers continue by themselves after this time. */
export const HOLD_LIMIT_MS = 300_000;

export type Source = {
  readonly files: string;
  /** Called once, when most files are copied. */
  beforeLastPass(): Promise<void>;
  /** Returns false if the files may have changed during `work`. */
  whileHeld(work: () => Promise<void>): Promise<boolean>;
};

const tooSlow = (): TswarmError =>
  fieldError(
    "conflict",
    "consistent",
    `the files that keep changing can't be copied within ${HOLD_LIMIT_MS / 60_000} minutes`,
    "Use none, and write a dump with the command `before`",
  );

export const copyConsistently = async (source: Source, copy: string, signal: AbortSignal): Promise<void> => {
  let passMs = Number.POSITIVE_INFINITY;
  for (let pass = 0; pass < MOST_PASSES && passMs > SHORT_PASS_MS; pass++) {
    const beganAt = Date.now();
    // The next write to a mapped page then changes the time of its file.
    await syncFilesystem(source.files);
    await copyFolder(source.files, copy, signal);
    await distrustChangedFiles(copy, beganAt, "delete");
    passMs = Date.now() - beganAt;
  }
  if (passMs > HOLD_LIMIT_MS) throw tooSlow();
  await source.beforeLastPass();
  const limit = AbortSignal.timeout(HOLD_LIMIT_MS);
  let problem = "";
  const lastPass = async (): Promise<void> => {
    problem = await copyFolder(source.files, copy, AbortSignal.any([signal, limit])).catch((error) =>
      Promise.reject(limit.aborted ? tooSlow() : error),
    );
  };
  if (!(await source.whileHeld(lastPass)))
    throw new TswarmError(
      "unavailable",
      "a container with the volume was started, stopped or continued during the copy",
    );
  if (problem !== "") throw new TswarmError("internal", problem);
};
