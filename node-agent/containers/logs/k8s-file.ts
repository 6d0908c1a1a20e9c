// Parses the log format of conmon's driver "k8s-file", which Kubernetes' CRI uses too. Each line of the file has a
// timestamp, a stream, a tag and a piece of output:
//   2026-11-21T02:49:23.678517359+00:00 stdout F text
//
// The tag is F when the piece ends with a newline. It is P when the line continues in the next piece of the same
// stream: conmon's buffer was full, or the process has not written a newline yet.

/** A line of output, or a part of one. */
export type LogPiece = {
  /** Unix time in µs. */
  readonly atUs: number;
  readonly stderr: boolean;
  /** Without the newline. */
  readonly data: Uint8Array;
  /** The line continues in the next piece of this stream. */
  readonly partial: boolean;
};

const SPACE = 0x20;
const PARTIAL = 0x50;

// The last result of Date.parse, which takes most of the time. Many lines have the same second.
let lastSecond = "";
let lastSecondUs = 0;

const timestampUs = (text: string): number => {
  const second = text.slice(0, 19);
  if (second !== lastSecond) {
    const zone = /(Z|[+-]\d\d:\d\d)$/.exec(text)?.[0] ?? "Z";
    lastSecondUs = Date.parse(second + zone) * 1000;
    lastSecond = second;
  }
  const fraction = /^\.(\d{1,6})/.exec(text.slice(19))?.[1] ?? "0";
  return lastSecondUs + Number(fraction.padEnd(6, "0"));
};

/** Drops leading NUL bytes. After a power loss, a file can have a hole that reads as NUL bytes, before a valid line. */
const withoutHole = (line: Uint8Array): Uint8Array => {
  if (line[0] !== 0) return line;
  const start = line.findIndex((byte) => byte !== 0);
  return start < 0 ? line : line.subarray(start);
};

/**
 * Parses a line of the file, without its newline. Undefined when it is malformed, for example after a crash of the
 * host.
 */
export const parseLine = (written: Uint8Array): LogPiece | undefined => {
  const line = withoutHole(written);
  const afterTime = line.indexOf(SPACE);
  const afterStream = line.indexOf(SPACE, afterTime + 1);
  if (afterTime < 19 || afterStream < 0 || line[afterStream + 2] !== SPACE) return undefined;
  const head = Buffer.from(line.buffer, line.byteOffset, afterStream).toString("latin1");
  const stream = head.slice(afterTime + 1);
  const atUs = timestampUs(head.slice(0, afterTime));
  if ((stream !== "stdout" && stream !== "stderr") || Number.isNaN(atUs)) return undefined;
  return {
    atUs,
    stderr: stream === "stderr",
    partial: line[afterStream + 1] === PARTIAL,
    data: line.subarray(afterStream + 3),
  };
};

/** Longer lines are passed on in parts of about this size. */
const MAX_JOINED_BYTES = 256 << 10;

/**
 * Joins the pieces of each line, separately for both streams. Very long lines are returned in several parts, to limit
 * memory. All parts have the time of the line's first piece. With a newline after each piece that is not partial, the
 * results are exactly the bytes that the process has written.
 */
export const createJoiner = (): { push(piece: LogPiece): LogPiece | undefined; rest(): LogPiece[] } => {
  type Line = { readonly atUs: number; parts: Uint8Array[]; bytes: number };
  const open = new Map<boolean, Line>();
  const flush = (line: Line, stderr: boolean, partial: boolean): LogPiece => {
    const data = Buffer.concat(line.parts);
    line.parts = [];
    line.bytes = 0;
    return { atUs: line.atUs, stderr, data, partial };
  };
  return {
    push(piece) {
      const { atUs, stderr, partial, data } = piece;
      const started = open.get(stderr);
      if (!started && !partial) return piece;
      const line = started ?? { atUs, parts: [], bytes: 0 };
      // Copy the bytes, because the reader reuses its buffer.
      line.parts.push(Uint8Array.from(data));
      line.bytes += data.length;
      if (partial) open.set(stderr, line);
      else open.delete(stderr);
      return partial && line.bytes < MAX_JOINED_BYTES ? undefined : flush(line, stderr, partial);
    },
    /** Returns output that did not end with a newline. */
    rest() {
      const unfinished = [...open].filter(([, line]) => line.bytes > 0);
      open.clear();
      return unfinished.map(([stderr, line]) => flush(line, stderr, true));
    },
  };
};
