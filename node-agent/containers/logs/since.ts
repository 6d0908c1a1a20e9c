// Finds where the lines since a time begin, by looking at one line in each stretch of the log. A binary search would miss lines
// if the host's clock has been wrong for a while.
import type { FileHandle } from "node:fs/promises";
import { parseLine } from "./k8s-file.ts";
import { type LogPosition, NEWLINE } from "./tail.ts";

const STRETCH_BYTES = 1 << 20;
/** conmon writes lines of up to 8 KiB, so this contains a whole one. */
const SAMPLE_BYTES = 20 << 10;

/** Returns a position before which the log is older than `since`, in ms. `files` are sorted from oldest to newest. */
export const startOfSince = async (files: readonly FileHandle[], since: number): Promise<LogPosition> => {
  let start = { file: 0, offset: 0 };
  const sample = Buffer.allocUnsafe(SAMPLE_BYTES);
  for (const [file, handle] of files.entries())
    for (let offset = STRETCH_BYTES; ; offset += STRETCH_BYTES) {
      const read = sample.subarray(0, (await handle.read(sample, 0, SAMPLE_BYTES, offset)).bytesRead);
      const lineStart = read.indexOf(NEWLINE) + 1;
      const lineEnd = read.indexOf(NEWLINE, lineStart);
      if (lineEnd < 0) break;
      const line = parseLine(read, lineStart, lineEnd);
      if (line === undefined || line.atUs >= since * 1_000) return start;
      // The rest of an unfinished line would look like a line of its own.
      if (!line.partial) start = { file, offset: offset + lineEnd + 1 };
    }
  return start;
};
