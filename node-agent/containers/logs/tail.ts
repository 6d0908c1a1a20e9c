// Finds where the last N lines of a log begin. It reads the files backwards in blocks, so the cost depends on the
// requested lines and not on the size of the log.
import type { FileHandle } from "node:fs/promises";
import { parseLine } from "./k8s-file.ts";

export const BLOCK_BYTES = 64 << 10;
export const NEWLINE = 0x0a;

/** An index into the files of a log, and an offset in that file. */
export type LogPosition = { readonly file: number; readonly offset: number };

type Wanted = {
  readonly tail: number;
  readonly stdout: boolean;
  readonly stderr: boolean;
  /** Newer lines don't count: ms since the epoch. */
  readonly until?: number | undefined;
};

/**
 * Yields the lines of a file backwards, with their offsets. Skips a last line without newline, which is being written.
 */
async function* linesBackward(handle: FileHandle): AsyncGenerator<{ offset: number; line: Buffer }> {
  let position = (await handle.stat()).size;
  let rest = Buffer.alloc(0);
  let complete = false;
  while (position > 0) {
    const length = Math.min(BLOCK_BYTES, position);
    position -= length;
    const block = Buffer.allocUnsafe(length);
    const { bytesRead } = await handle.read(block, 0, length, position);
    let data = Buffer.concat([block.subarray(0, bytesRead), rest]);
    for (let at = data.lastIndexOf(NEWLINE); at >= 0; at = data.lastIndexOf(NEWLINE)) {
      if (complete) yield { offset: position + at + 1, line: data.subarray(at + 1) };
      complete = true;
      data = data.subarray(0, at);
    }
    rest = data;
  }
  if (complete) yield { offset: 0, line: rest };
}

/**
 * Returns where to start reading for the last `tail` lines. `files` are sorted from oldest to newest. A line in several
 * pieces counts once. Output without a newline at the very end counts as a line.
 */
export const startOfTail = async (
  files: readonly FileHandle[],
  { tail, stdout, stderr, until = Infinity }: Wanted,
): Promise<LogPosition> => {
  const last = files.length - 1;
  if (tail < 0 || last < 0) return { file: 0, offset: 0 };
  let start = { file: last, offset: (await files[last]!.stat()).size };
  let lines = 0;
  /** Whether the last line of the stream has been counted. Partial pieces before it belong to that line. */
  const counted = { stdout: false, stderr: false };
  for (let file = last; file >= 0; file--)
    for await (const { offset, line } of linesBackward(files[file]!)) {
      const piece = parseLine(line);
      if (!piece || !(piece.stderr ? stderr : stdout) || piece.atUs > until * 1_000) continue;
      const stream = piece.stderr ? "stderr" : "stdout";
      if (!piece.partial || !counted[stream]) {
        if (lines === tail) return start;
        lines++;
        counted[stream] = true;
      }
      start = { file, offset };
    }
  return { file: 0, offset: 0 };
};
