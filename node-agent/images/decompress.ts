// Decompresses gzip and zstd, which it recognizes by their magic numbers (RFC 1952 §2.3.1, RFC 8878 §3.1.1).

import type { Transform } from "node:stream";
import { pipeline } from "node:stream/promises";
import { createGunzip, createZstdDecompress } from "node:zlib";

const GZIP = Buffer.from([0x1f, 0x8b]);
const ZSTD = Buffer.from([0x28, 0xb5, 0x2f, 0xfd]);
/** Each piece of output is a task for the thread pool. With the default of 16 KiB, handing them over costs more than the work. */
const PIECE_BYTES = 256 << 10;

/**
 * Yields the bytes of `source`, decompressed when they are gzip or zstd. Throws at the end when the data is truncated.
 */
export async function* decompress(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const iterator = source[Symbol.asyncIterator]();
  let head = Buffer.alloc(0);
  let ended = false;
  while (head.length < 4 && !ended) {
    const next = await iterator.next();
    if (next.done) ended = true;
    else head = Buffer.concat([head, next.value]);
  }
  const whole = prepend(head, iterator);
  const unpacker = unpackerFor(head);
  if (unpacker === undefined) {
    yield* whole;
    return;
  }
  const fed = pipeline(whole, unpacker);
  // A failure also reaches the reader below. Without this handler, Node would report an unhandled rejection before
  // `await fed`.
  fed.catch(() => {});
  yield* unpacker;
  await fed;
}

const startsWith = (bytes: Buffer, magic: Buffer): boolean => bytes.subarray(0, magic.length).equals(magic);

/** The compression of data that begins with `head`, which has at least 4 bytes. Empty if it is not compressed. */
export const compressionOf = (head: Buffer): "gzip" | "zstd" | "" => {
  if (startsWith(head, GZIP)) return "gzip";
  return startsWith(head, ZSTD) ? "zstd" : "";
};

const unpackerFor = (head: Buffer): Transform | undefined => {
  const compression = compressionOf(head);
  if (compression === "gzip") return createGunzip({ chunkSize: PIECE_BYTES });
  return compression === "zstd" ? createZstdDecompress({ chunkSize: PIECE_BYTES }) : undefined;
};

async function* prepend(head: Uint8Array, rest: AsyncIterator<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    if (head.length > 0) yield head;
    for (let next = await rest.next(); !next.done; next = await rest.next()) yield next.value;
  } finally {
    await rest.return?.();
  }
}
