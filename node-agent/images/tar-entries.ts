// Wraps tar-stream in an async generator. Failures of the source and of the decompression reach the reader, and leaving
// the loop early closes the source.
import { pipeline } from "node:stream/promises";
import { extract, type Header } from "tar-stream";
import { archiveError } from "./archive-error.ts";
import { decompress } from "./decompress.ts";
import { xattrRecords } from "./pax.ts";

/** The values of extended attributes (`XATTR`) are latin1 text, because they may be binary. */
export type TarHeader = Header & { readonly pax?: Readonly<Record<string, string>> | null };
export type TarContent = AsyncIterable<Uint8Array> & { resume(): unknown };
export type TarEntry = { readonly header: TarHeader; readonly content: TarContent };

/** What the types of tar-stream don't have. */
type Internals = {
  /** The last one that was read. Null for the blocks of zeros that end an archive. */
  readonly _header: { readonly type: string } | null;
  readonly _buffer: { readonly shifted: number };
  readonly _pax: Record<string, string>;
  _decodeLongHeader(bytes: Buffer): void;
};

/** An extractor that keeps binary values of extended attributes. */
const createExtractor = () => {
  const extractor = extract();
  const internals = extractor as unknown as Internals;
  const decode = internals._decodeLongHeader;
  internals._decodeLongHeader = (bytes) => {
    decode.call(extractor, bytes);
    if (internals._header?.type === "pax-header") Object.assign(internals._pax, xattrRecords(Buffer.from(bytes)));
  };
  return extractor;
};

/**
 * Yields the entries of a tar stream (optionally gzip or zstd). Before requesting the next entry, read the content to
 * its end or skip it with `content.resume()`.
 * @param needsEnd require the blocks that mark the end. Some programs omit them, but without them an archive that was cut
 * between two entries looks complete
 * @throws the source's errors, or an Error when the stream is damaged or truncated
 */
export async function* tarEntries(source: AsyncIterable<Uint8Array>, needsEnd = false): AsyncGenerator<TarEntry> {
  const reader = createExtractor();
  const fed = pipeline(decompress(source), reader);
  fed.catch(() => {});
  // The types of tar-stream don't specify the pax records.
  for await (const content of reader) yield { header: content.header as TarHeader, content: content as TarContent };
  await fed;
  const { _header: last, _buffer: read } = reader as unknown as Internals;
  if (needsEnd && (last !== null || read.shifted === 0)) throw new Error("its end is missing");
}

/** Reads a tar stream to its end. Throws `invalid` if it is damaged or truncated. */
export const checkArchive = async (source: AsyncIterable<Uint8Array>): Promise<void> => {
  try {
    for await (const { content } of tarEntries(source, true)) content.resume();
  } catch (error) {
    throw archiveError(error);
  }
};
