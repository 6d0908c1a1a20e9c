// A few compressed bytes can stand for terabytes. So whatever unpacks an archive reports what it is about to write, and is stopped
// when its request is cancelled, or before the node has no room for its own state and the logs of containers.
import { statfsSync } from "node:fs";
import { fieldError, TswarmError } from "#base/errors.ts";
import { REMEDIES } from "#node-agent/storage/images/client/failure.ts";

/** Throws `cancelled` or `exhausted`. */
export type WriteGuard = (bytes: number) => void;

/** What to report for a file, folder or link, besides its content. */
export const ENTRY_BYTES = 4 << 10;

/** The disk is checked after this much. So small images can be added to a disk that is almost full. */
const CHECK_BYTES = 16 << 20;
/** This part of the disk stays free, up to the following amounts. */
export const RESERVED_SHARE = 0.05;
export const MAX_RESERVED_BYTES = 256 << 20;
const MAX_RESERVED_FILES = 20_000;

const diskFull = (kept: string): TswarmError =>
  fieldError("exhausted", "archive", `the disk is full, except for ${kept} that the node needs itself`, REMEDIES.space);

const checkDisk = (dir: string): void => {
  const { blocks, bfree, bsize, files, ffree } = statfsSync(dir);
  const reservedBytes = Math.min(MAX_RESERVED_BYTES, blocks * bsize * RESERVED_SHARE);
  if (bfree * bsize < reservedBytes) throw diskFull(`${Math.ceil(reservedBytes / 2 ** 20)} MiB`);
  // Filesystems without a limit report 0 files.
  const reservedFiles = Math.min(MAX_RESERVED_FILES, Math.floor(files * RESERVED_SHARE));
  if (ffree < reservedFiles) throw diskFull(`${reservedFiles} inodes`);
};

/** @param dir a folder on the disk */
export const createWriteGuard = (dir: string, signal?: Pick<AbortSignal, "aborted">): WriteGuard => {
  let unchecked = 0;
  return (bytes) => {
    if (signal?.aborted) throw new TswarmError("cancelled", "the request was cancelled");
    unchecked += bytes;
    if (unchecked < CHECK_BYTES) return;
    unchecked = 0;
    checkDisk(dir);
  };
};
