// Sends and receives archives: images, the files of builds, and those of containers and volumes.
import { TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import type { FilesOutput, FilesStart } from "#proto/gen/control.ts";

type Archive = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** Both sides hold whole gRPC messages in memory. */
const PIECE_BYTES = 256 << 10;

/** Splits an archive into messages. Small chunks are joined, because each message has a cost on each hop. */
export async function* inPieces(archive: Archive): AsyncGenerator<{ data: Buffer }> {
  let parts: Buffer[] = [];
  let bytes = 0;
  const join = (): { data: Buffer } => {
    const data = parts.length === 1 ? parts[0]! : Buffer.concat(parts);
    [parts, bytes] = [[], 0];
    return { data };
  };
  for await (const chunk of archive)
    for (let at = 0; at < chunk.length;) {
      const length = Math.min(chunk.length - at, PIECE_BYTES - bytes);
      parts.push(Buffer.from(chunk.buffer, chunk.byteOffset + at, length));
      at += length;
      bytes += length;
      if (bytes >= PIECE_BYTES / 2) yield join();
    }
  if (bytes > 0) yield join();
}

type Upload<Start> = { input: { $case: "start"; value: Start } | { $case: "data"; value: Buffer } };

/** The requests of a call that takes its parameters first, and then an archive. */
export async function* upload<Start>(start: Start, archive: Archive): AsyncGenerator<Upload<Start>> {
  yield { input: { $case: "start", value: start } };
  for await (const { data } of inPieces(archive)) yield { input: { $case: "data", value: data } };
}

/** The inverse of `inPieces`. */
export async function* bytesOf(pieces: AsyncIterable<{ readonly data: Uint8Array }>): AsyncGenerator<Uint8Array> {
  for await (const { data } of pieces) yield data;
}

/** A container, or a volume. */
export type FilesOwner = string | { readonly volume: string; readonly node: string };
export type FilesRequest = NonNullable<FilesStart["request"]>;
export type FilesAnswer = NonNullable<FilesOutput["output"]>;

/** Yields the answers to a request about the files of a container or volume. */
export async function* callFiles(
  control: Control,
  owner: FilesOwner,
  request: FilesRequest,
  archive: Archive = [],
  signal?: AbortSignal,
): AsyncGenerator<FilesAnswer> {
  const place = typeof owner === "string" ? { ref: owner, volume: "", node: "" } : { ref: "", ...owner };
  for await (const { output } of control.files(upload({ ...place, request }, archive), { signal }))
    if (output) yield output;
}

/** Yields the archive in these answers. */
export async function* archiveOf(answers: AsyncIterable<FilesAnswer>): AsyncGenerator<Uint8Array> {
  for await (const answer of answers) if (answer.$case === "data") yield answer.value;
}

/** Whether the path of a request does not exist, though its container or volume does. */
export const isMissingFile = (error: unknown): boolean =>
  error instanceof TswarmError && error.code === "not_found" && error.issues[0]?.field === "path";
