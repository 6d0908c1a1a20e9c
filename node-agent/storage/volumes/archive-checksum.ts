// The checksum of a volume's archive. The archive stays a tar archive that all programs can read:
//
//   announcement   a global pax header with a comment, so that an archive without its last part is noticed
//   files          a tar archive, with the blocks that mark its end
//   trailer        a global pax header with the SHA-256 of all bytes before it in a comment, and another end
//
// Other programs ignore comments, and stop at the first end.
import { createHash } from "node:crypto";
import { fieldError } from "#base/errors.ts";
import { paxRecord } from "#base/node/tar/pax.ts";
import { archiveError } from "#node-agent/storage/images/archive-error.ts";
import { decompress } from "#node-agent/storage/images/layers/decompress.ts";

const BLOCK = 512;
const NAME = "pax_global_header";
const ANNOUNCEMENT = "tswarm volume archive, ends with a checksum";
const CHECKSUM = "tswarm sha256:";
/** A global header is a block with its name and size, and one with its records. */
const HEADER_BYTES = 2 * BLOCK;
const TRAILER_BYTES = HEADER_BYTES + 2 * BLOCK;

const octal = (value: number, digits: number): string => `${value.toString(8).padStart(digits, "0")}\0`;

/** The offsets are those of POSIX.1-2017, pax, "ustar Interchange Format". tar-stream can't write this type. */
const globalHeader = (comment: string): Buffer => {
  const record = paxRecord("comment", Buffer.from(comment));
  const bytes = Buffer.alloc(HEADER_BYTES);
  bytes.write(NAME);
  const modeAndOwner = octal(0o644, 7) + octal(0, 7) + octal(0, 7);
  const sizeAndTime = octal(record.length, 11) + octal(0, 11);
  // The header's own checksum counts as 8 spaces.
  bytes.write(`${modeAndOwner}${sizeAndTime}${" ".repeat(8)}g`, 100);
  bytes.write(`ustar\0${"00"}`, 257);
  const sum = bytes.reduce((total, byte) => total + byte);
  bytes.write(octal(sum, 6), 148);
  record.copy(bytes, BLOCK);
  return bytes;
};

/** The comment of the global header at the beginning of `bytes`. Empty if there is none. */
const commentOf = (bytes: Buffer): string => {
  if (bytes.toString("latin1", 0, NAME.length) !== NAME) return "";
  return /^\d+ comment=(.*)/.exec(bytes.toString("latin1", BLOCK, HEADER_BYTES))?.[1] ?? "";
};

const trailerOf = (digest: string): Buffer => Buffer.concat([globalHeader(CHECKSUM + digest)], TRAILER_BYTES);

/** Yields a tar archive with its checksum. */
export async function* withChecksum(archive: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const announcement = globalHeader(ANNOUNCEMENT);
  const hash = createHash("sha256").update(announcement);
  yield announcement;
  for await (const piece of archive) {
    hash.update(piece);
    yield piece;
  }
  yield trailerOf(hash.digest("hex"));
}

/**
 * Yields a tar archive (optionally compressed) without compression. Archives of other programs have no checksum, and pass.
 * @throws TswarmError `invalid` after the last piece, if the checksum is missing or wrong
 */
export async function* verifyChecksum(archive: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const hash = createHash("sha256");
  let head = Buffer.alloc(0);
  /** The last bytes, which may be the trailer. They are not part of the hash yet. */
  let tail = Buffer.alloc(0);
  try {
    for await (const piece of decompress(archive)) {
      if (head.length < HEADER_BYTES) head = Buffer.concat([head, piece.subarray(0, HEADER_BYTES - head.length)]);
      const bytes = Buffer.concat([tail, piece]);
      hash.update(bytes.subarray(0, -TRAILER_BYTES));
      tail = bytes.subarray(-TRAILER_BYTES);
      yield piece;
    }
  } catch (error) {
    throw archiveError(error);
  }
  const hasChecksum = commentOf(tail).startsWith(CHECKSUM);
  if (!hasChecksum && commentOf(head) !== ANNOUNCEMENT) return;
  if (tail.equals(trailerOf(hash.digest("hex")))) return;
  const reason = hasChecksum
    ? "its checksum is wrong, so it was changed"
    : "its checksum is missing, so it is truncated";
  const remedy = "Use another copy. To restore files that you have changed, unpack them and create a new tar archive";
  throw fieldError("invalid", "archive", reason, remedy);
}
