// Decompresses gzip and zstd with Node's zlib, and xz and bzip2 with their programs.

import { Socket } from "node:net";
import type { Transform } from "node:stream";
import { pipeline } from "node:stream/promises";
import { createGunzip, createZstdDecompress } from "node:zlib";
import { type Compression, compressionOf, MAGIC_BYTES } from "#base/compression.ts";
import { fieldError } from "#base/errors.ts";
import { openPairs, pipe } from "#base/linux/descriptors.ts";
import { installCommand } from "#base/linux/installed-programs.ts";
import { cleanMessage, readPipe } from "#base/linux/program.ts";
import { isInstalled, PROGRAM_ENV, spawnAndClose } from "#base/linux/spawn.ts";
import { peek } from "#base/node/peek.ts";
import { zstdFrames } from "./zstd-frames.ts";

type Bytes = AsyncIterable<Uint8Array>;

/** Each piece of output is a task for the thread pool. With the default of 16 KiB, handing them over costs more than the work. */
const PIECE_BYTES = 256 << 10;
/** `xz -9` needs 65 MiB. An archive could ask for 4 GiB. */
const XZ_MEMORY = "--memlimit-decompress=256MiB";

async function* throughZlib(source: Bytes, unpacker: Transform): AsyncGenerator<Uint8Array> {
  const fed = pipeline(source, unpacker);
  // A failure also reaches the reader below. Without this handler, Node would report an unhandled rejection before
  // `await fed`.
  fed.catch(() => {});
  yield* unpacker;
  await fed;
}

/** If the reader leaves early, the program ends because its pipes are closed. */
async function* throughProgram(
  source: Bytes,
  argv: readonly string[],
  debianPackage: string,
): AsyncGenerator<Uint8Array> {
  const name = argv[0]!;
  if (!isInstalled(name))
    throw fieldError(
      "unsupported",
      "archive",
      `${name} is not installed on this node`,
      `Install it: ${installCommand([debianPackage])}`,
    );
  const [stdin, stdout, stderr] = openPairs(pipe, pipe, pipe);
  const input = new Socket({ fd: stdin[1], readable: false, writable: true });
  const output = new Socket({ fd: stdout[0], readable: true, writable: false });
  const message = readPipe(stderr[0]);
  try {
    const child = spawnAndClose(argv, [stdin[0], stdout[1], stderr[1]], PROGRAM_ENV);
    // If the program has stopped reading, its exit code says why.
    pipeline(source, input).catch((error) => error?.syscall === "write" || output.destroy(error));
    yield* output;
    if ((await child.exit) !== 0) throw new Error(cleanMessage((await message).trim().split("\n", 1)[0]!));
  } finally {
    input.destroy();
    output.destroy();
  }
}

const UNPACKERS: Readonly<Record<Compression, (source: Bytes) => Bytes>> = {
  gzip: (source) => throughZlib(source, createGunzip({ chunkSize: PIECE_BYTES })),
  async *zstd(source) {
    for await (const frame of zstdFrames(source))
      yield* throughZlib(frame, createZstdDecompress({ chunkSize: PIECE_BYTES }));
  },
  xz: (source) => throughProgram(source, ["xz", "--decompress", XZ_MEMORY], "xz-utils"),
  bzip2: (source) => throughProgram(source, ["bzip2", "--decompress"], "bzip2"),
};

/** Yields the bytes of `source`, decompressed if they are compressed. Throws at the end when the data is truncated. */
export async function* decompress(source: Bytes): AsyncGenerator<Uint8Array> {
  const { head, whole } = await peek(source, MAGIC_BYTES);
  const compression = compressionOf(head);
  yield* compression === undefined ? whole : UNPACKERS[compression](whole);
}
