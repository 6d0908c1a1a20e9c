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
  readonly data: Buffer;
  /** The line continues in the next piece of this stream. */
  readonly partial: boolean;
};

const SPACE = 0x20;
const DOT = 0x2e;
const ZERO = 0x30;
const PARTIAL = 0x50;
const STDOUT = Buffer.from(" stdout ");
const STDERR = Buffer.from(" stderr ");
/** The length of "2026-11-21T02:49:23". */
const SECOND_BYTES = 19;

// This file compares bytes in loops. A call of Buffer's methods, or a string, would cost more for so few.
const hasAt = (block: Buffer, at: number, wanted: Buffer): boolean => {
  for (let i = 0; i < wanted.length; i++) if (block[at + i] !== wanted[i]) return false;
  return true;
};

const isDigit = (byte = 0): boolean => byte >= ZERO && byte < ZERO + 10;

/** The last result of Date.parse, which would take most of the time. Many lines have the same second. */
let last = { second: Buffer.alloc(SECOND_BYTES), zone: Buffer.alloc(0), atUs: Number.NaN };

const secondUs = (block: Buffer, start: number, zoneStart: number, zoneEnd: number): number => {
  if (
    zoneEnd - zoneStart === last.zone.length &&
    hasAt(block, start, last.second) &&
    hasAt(block, zoneStart, last.zone)
  )
    return last.atUs;
  const second = Buffer.copyBytesFrom(block, start, SECOND_BYTES);
  const zone = Buffer.from(block.subarray(zoneStart, zoneEnd));
  last = { second, zone, atUs: Date.parse(`${second}${zone}`) * 1_000 };
  return last.atUs;
};

/**
 * Parses the line of the file between `from` and `end`, without its newline. Undefined when it is malformed, for example after a
 * crash of the host.
 */
export const parseLine = (block: Buffer, from = 0, end = block.length): LogPiece | undefined => {
  let start = from;
  // After a power loss, a file can have a hole that reads as NUL bytes, before a valid line.
  while (start < end && block[start] === 0) start++;
  let at = start + SECOND_BYTES;
  let fractionUs = 0;
  if (block[at] === DOT)
    for (let weight = 100_000; isDigit(block[++at]); weight = (weight / 10) | 0)
      fractionUs += (block[at]! - ZERO) * weight;
  const zoneStart = at;
  while (at < end && block[at] !== SPACE) at++;
  const tag = at + STDOUT.length;
  if (tag + 2 > end || block[tag + 1] !== SPACE) return undefined;
  const stderr = !hasAt(block, at, STDOUT);
  if (stderr && !hasAt(block, at, STDERR)) return undefined;
  const atUs = secondUs(block, start, zoneStart, at) + fractionUs;
  if (Number.isNaN(atUs)) return undefined;
  return { atUs, stderr, partial: block[tag] === PARTIAL, data: block.subarray(tag + 2, end) };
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
      const started = open.size === 0 ? undefined : open.get(stderr);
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
