// The check for disk space that backups, restores and moves share. Those that run at once don't count on the same space.

import { EventEmitter, once } from "node:events";
import { statfsSync } from "node:fs";
import { fieldError, TswarmError } from "#base/errors.ts";
import { captureProgram } from "#base/linux/program.ts";
import { VolumeStep } from "#proto/gen/dispatcher.ts";

/** A full disk would stop the programs of other volumes. */
const SPARE = { share: 0.1, bytes: 256 << 20 };

export type Progress = { readonly signal: AbortSignal; readonly onStep?: (step: VolumeStep) => void };

/** Call `written` when the files are complete, because the free space accounts for them then. */
type Claim = Disposable & { written(): void };

/**
 * Claims space for files until the result is disposed. Waits if only other claims may be in the way.
 * @throws TswarmError `exhausted` unless the disk would keep some space
 */
export type ClaimRoom = (bytes: number, remedy: string, progress: Progress) => Promise<Claim>;

/** The disk space of a folder, or the length of its files, which includes their holes. */
export const measure = async (folder: string, what: "space" | "length", signal: AbortSignal): Promise<number> => {
  const { stdout, stderr } = await captureProgram(
    ["du", "--summarize", what === "space" ? "--block-size=1" : "--bytes", folder],
    { signal },
  );
  signal.throwIfAborted();
  const bytes = Number.parseInt(stdout.toString(), 10);
  if (Number.isNaN(bytes)) throw new TswarmError("internal", `failed to measure the volume: ${stderr}`);
  return bytes;
};

export const freeBytesIn = (folder: string): number => {
  const { bavail, bsize } = statfsSync(folder);
  return bavail * bsize;
};

const noRoom = (free: number, needed: number, remedy: string): TswarmError => {
  const [has, needs] = [free, needed].map((each) => Math.round(each / 2 ** 20));
  return fieldError("exhausted", "disk", `the node has ${has} MiB free, and needs ${needs} MiB for the files`, remedy);
};

export const createDiskRoom = (freeBytes: () => number): ClaimRoom => {
  const releases = new EventEmitter().setMaxListeners(0);
  let claimed = 0;
  let unwritten = 0;
  return async (bytes, remedy, { signal, onStep }) => {
    const own = Math.ceil(bytes * (1 + SPARE.share));
    const needed = own + SPARE.bytes;
    // The others may have written nothing yet, or a whole copy that they will remove.
    for (let free = freeBytes(); free - unwritten < needed; free = freeBytes()) {
      if (free + claimed < needed) throw noRoom(free, needed, remedy);
      onStep?.(VolumeStep.VOLUME_ROOM);
      await once(releases, "release", { signal });
    }
    claimed += own;
    unwritten += own;
    onStep?.(VolumeStep.VOLUME_COPY);
    let isWritten = false;
    const written = (): void => {
      if (!isWritten) unwritten -= own;
      isWritten = true;
      releases.emit("release");
    };
    return {
      written,
      [Symbol.dispose]() {
        claimed -= own;
        written();
      },
    };
  };
};
