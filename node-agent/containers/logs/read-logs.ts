// Reads a container's log: first the rotated files from oldest to newest, then the current file, which it can follow
// with inotify. The memory use does not depend on the size of the log: files are read in blocks, and the last N lines
// are searched from the end.

import { statSync, watch } from "node:fs";
import { type FileHandle, open, readdir } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { attempt } from "#base/attempt.ts";
import { createJoiner, type LogPiece, parseLine } from "./k8s-file.ts";
import { ignoreMissing } from "./rotate.ts";
import { startOfSince } from "./since.ts";
import { BLOCK_BYTES, NEWLINE, startOfTail } from "./tail.ts";

export type ReadOptions = {
  /** Follow log output until `ended` or `signal` is aborted. */
  readonly follow: boolean;
  /** Aborted when the log is complete. */
  readonly ended: AbortSignal;
  /** How many lines to read from the end, counting only the selected streams and none after `until`. -1: all. */
  readonly tail: number;
  /** Skips older lines: Unix time in ms. 0: from the beginning. */
  readonly since: number;
  /** Skips newer lines: Unix time in ms. */
  readonly until?: number | undefined;
  readonly stdout: boolean;
  readonly stderr: boolean;
  readonly signal: AbortSignal;
  /** Called when all lines that existed at the start have been read. */
  readonly onCurrent?: () => void;
  /** Called with the number of files that were deleted before they could be read. */
  readonly onLost?: (files: number) => void;
};

/**
 * Returns a generator function for blocks of whole lines of a file. Each call continues where the last one ended, or at the given
 * offset, and reads to the current end of the file. `carry` keeps an unfinished line for the next call.
 */
const createBlocks = (handle: FileHandle) => {
  let offset = 0;
  let carry = Buffer.alloc(0);
  return async function* (from = offset): AsyncGenerator<Buffer> {
    offset = from;
    // Somebody has emptied the file to free space. What is in it now is new.
    if ((await handle.stat()).size < offset) {
      offset = 0;
      carry = Buffer.alloc(0);
    }
    for (;;) {
      const block = Buffer.allocUnsafe(BLOCK_BYTES);
      const { bytesRead } = await handle.read(block, 0, BLOCK_BYTES, offset);
      if (bytesRead === 0) return;
      offset += bytesRead;
      const read = block.subarray(0, bytesRead);
      const data = carry.length === 0 ? read : Buffer.concat([carry, read]);
      const end = data.lastIndexOf(NEWLINE) + 1;
      carry = data.subarray(end);
      yield data.subarray(0, end);
    }
  };
};

/** The numbers of a log's rotated files: 1 for "x.log.1". */
const rotatedNumbers = async (path: string): Promise<number[]> => {
  const name = basename(path);
  const entries = await readdir(dirname(path)).catch((): string[] => []);
  return entries.flatMap((entry) => {
    const rest = entry.slice(name.length + 1);
    return entry.startsWith(`${name}.`) && /^[1-9]\d*$/.test(rest) ? [Number(rest)] : [];
  });
};

type LogFile = {
  readonly handle: FileHandle;
  readonly inode: number;
  readonly blocks: (from?: number) => AsyncGenerator<Buffer>;
};

/** Opens the files of a log, from oldest to newest. The caller closes them. */
const openLog = async (path: string): Promise<LogFile[]> => {
  const files: LogFile[] = [];
  // A rotation at the same time gives each file the next number. Trying these numbers too, and the newest file first,
  // finds a file twice instead of missing one.
  const numbers = new Set([0, 1, ...(await rotatedNumbers(path)).flatMap((number) => [number, number + 1])]);
  for (const number of [...numbers].sort((a, b) => a - b)) {
    const handle = await open(number === 0 ? path : `${path}.${number}`, "r").catch(ignoreMissing);
    if (!handle) continue;
    const { ino } = await handle.stat();
    if (files.some(({ inode }) => inode === ino)) await handle.close();
    else files.unshift({ handle, inode: ino, blocks: createBlocks(handle) });
  }
  return files;
};

const inodeOf = (path: string): number | undefined => attempt(() => statSync(path).ino);

/**
 * Watches a log. `next` resolves when its folder has changed or a signal was aborted since the last call. The first
 * call resolves immediately.
 */
const watchLog = (path: string, signals: readonly AbortSignal[]) => {
  const name = basename(path);
  /** The inodes that the current file has had, from oldest to newest. */
  const inodes: number[] = [];
  let changed = true;
  let wake = () => {};
  const notify = () => {
    changed = true;
    wake();
  };
  const noteFile = () => {
    const inode = inodeOf(path);
    if (inode !== undefined && inode !== inodes.at(-1)) inodes.push(inode);
  };
  const watcher = watch(dirname(path), { persistent: false }, (event, file) => {
    if (event === "rename" && file === name) noteFile();
    notify();
  });
  watcher.on("error", notify);
  noteFile();
  for (const signal of signals) signal.addEventListener("abort", notify, { once: true });
  return {
    async next() {
      if (!changed) await new Promise<void>((resolve) => (wake = resolve));
      changed = false;
    },
    /** How many files were created after this one. */
    createdAfter: (inode: number) => inodes.length - 1 - inodes.lastIndexOf(inode),
    close() {
      watcher.close();
      for (const signal of signals) signal.removeEventListener("abort", notify);
    },
  };
};

/**
 * Yields the selected lines, as many at once as one read has found. A log that does not exist yet is empty. Ends without an error
 * when `signal` is aborted.
 */
export async function* readLogs(path: string, options: ReadOptions): AsyncGenerator<LogPiece[]> {
  const { signal, ended, since, until = Infinity, follow } = options;
  const joiner = createJoiner();
  const isInRange = ({ atUs }: LogPiece) => atUs >= since * 1_000 && atUs <= until * 1_000;
  const wanted = (record: LogPiece) => (record.stderr ? options.stderr : options.stdout) && isInRange(record);
  const recordsIn = (block: Buffer): LogPiece[] => {
    const found: LogPiece[] = [];
    for (let start = 0, end = 0; start < block.length; start = end + 1) {
      end = block.indexOf(NEWLINE, start);
      const piece = parseLine(block, start, end);
      const record = piece && joiner.push(piece);
      if (record && wanted(record)) found.push(record);
    }
    return found;
  };
  const records = async function* (blocks: AsyncIterable<Buffer>) {
    for await (const block of blocks) {
      if (signal.aborted) return;
      const found = recordsIn(block);
      if (found.length > 0) yield found;
    }
  };
  // Start to watch before reading, in order not to miss a change in between.
  const changes = follow && !ended.aborted ? watchLog(path, [signal, ended]) : undefined;
  let files: LogFile[] = [];
  /** Reads to the end of the last file, which stays open because it may grow. */
  const readThrough = async function* (from = 0) {
    for (;;) {
      const [file, next] = files;
      if (!file) return;
      yield* records(from > 0 ? file.blocks(from) : file.blocks());
      from = 0;
      if (!next) return;
      files.shift();
      await file.handle.close();
    }
  };
  try {
    files = await openLog(path);
    const handles = files.map(({ handle }) => handle);
    const start = await (options.tail < 0 && since > 0 ? startOfSince(handles, since) : startOfTail(handles, options));
    for (const { handle } of files.splice(0, start.file)) await handle.close();
    yield* readThrough(start.offset);
    options.onCurrent?.();
    let isComplete = changes === undefined;
    while (changes && !isComplete && !signal.aborted) {
      await changes.next();
      // Check this before reading, so that the last output is read below.
      isComplete = ended.aborted;
      const current = files[0];
      if (current && inodeOf(path) !== current.inode) {
        // The log was rotated, perhaps several times. Continue after the file that was read last. If that was deleted,
        // older ones may still exist.
        const now = await openLog(path);
        const at = now.findIndex(({ inode }) => inode === current.inode);
        const read = at < 0 ? now.length - changes.createdAfter(current.inode) : at + 1;
        if (read < 0) options.onLost?.(-read);
        for (const { handle } of now.splice(0, Math.max(0, read))) await handle.close();
        files.push(...now);
      } else if (!current) files = await openLog(path);
      yield* readThrough();
    }
    const unfinished = joiner.rest().filter(wanted);
    if (!signal.aborted && unfinished.length > 0) yield unfinished;
  } finally {
    changes?.close();
    for (const { handle } of files) await handle.close();
  }
}
