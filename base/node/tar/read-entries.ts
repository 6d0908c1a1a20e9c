// Wraps tar-stream in an async generator. Failures of the source reach the reader, and leaving
// the loop early closes the source.
import { pipeline } from "node:stream/promises";
import { extract, type Header } from "tar-stream";
import { fieldError } from "#base/errors.ts";
import { decodeName } from "#base/node/file-names.ts";
import { binaryRecords, SPARSE_NAME, XATTR } from "./pax.ts";
import { fillHoles } from "./sparse.ts";

/** Names are as in file-names.ts. */
export type TarHeader = Header & { readonly pax?: Readonly<Record<string, string>> | null };
export type TarContent = AsyncIterable<Uint8Array> & { resume(): unknown };
export type TarEntry = { readonly header: TarHeader; readonly content: TarContent };

/** The extended attributes of an entry. */
export const xattrsOf = ({ pax }: TarHeader): Record<string, Buffer> =>
  Object.fromEntries(
    Object.entries(pax ?? {})
      .filter(([key]) => key.startsWith(XATTR))
      .map(([key, value]) => [key.slice(XATTR.length), Buffer.from(value, "latin1")]),
  );

/** What the types of tar-stream don't have. */
type Internals = {
  /** The last one that was read. Null for the blocks of zeros that end an archive. */
  readonly _header: { readonly type: string } | null;
  readonly _buffer: { readonly shifted: number };
  readonly _pax: Record<string, string>;
  _filenameEncoding: string;
  _allowUnknownFormat: boolean;
  _decodeLongHeader(bytes: Buffer): void;
};

/** An extractor that keeps the bytes of names and extended attributes, as latin1 text. */
const createExtractor = () => {
  const extractor = extract();
  const internals = extractor as unknown as Internals;
  internals._filenameEncoding = "latin1";
  // The headers of the format v7 have no magic number. Their checksum is still checked.
  internals._allowUnknownFormat = true;
  const decode = internals._decodeLongHeader;
  internals._decodeLongHeader = (bytes) => {
    decode.call(extractor, bytes);
    if (internals._header?.type === "pax-header") Object.assign(internals._pax, binaryRecords(Buffer.from(bytes)));
  };
  return extractor;
};

/** tar-stream only applies the pax records for names and sizes. */
const decoded = (header: TarHeader): TarHeader => {
  const { type, name, linkname, pax, uid, gid, mtime } = header;
  if ((type === "link" || type === "symlink") && !linkname) throw new Error("a link has no target");
  return {
    ...header,
    name: decodeName(pax?.[SPARSE_NAME] ?? name),
    linkname: linkname && decodeName(linkname),
    uid: Number(pax?.uid ?? uid),
    gid: Number(pax?.gid ?? gid),
    mtime: pax?.mtime === undefined ? mtime : new Date(Number(pax.mtime) * 1_000),
  };
};

const unknownEntry = (name: string): Error =>
  fieldError(
    "invalid",
    name,
    "its entry in the archive has an unknown format",
    "Create the archive with tar --format=posix, and without --sparse",
  );

const entryOf = (stored: TarHeader, content: TarContent): TarEntry => {
  const header = decoded(stored);
  const pax = header.pax ?? {};
  if (!header.type) throw unknownEntry(header.name);
  if (!Object.keys(pax).some((key) => key.startsWith("GNU.sparse."))) return { header, content };
  const size = pax["GNU.sparse.realsize"] ?? "";
  if (pax["GNU.sparse.major"] !== "1" || !/^\d{1,15}$/.test(size)) throw unknownEntry(header.name);
  return {
    header: { ...header, size: Number(size) },
    content: Object.assign(fillHoles(content, Number(size)), { resume: () => content.resume() }),
  };
};

/**
 * Yields the entries of a tar stream without compression. Before requesting the next entry, read the content to
 * its end or skip it with `content.resume()`.
 * @param needsEnd require the blocks that mark the end. Some programs omit them, but without them an archive that was cut
 * between two entries looks complete
 * @throws the source's errors, or an Error when the stream is damaged or truncated
 */
export async function* plainTarEntries(source: AsyncIterable<Uint8Array>, needsEnd = false): AsyncGenerator<TarEntry> {
  const reader = createExtractor();
  const fed = pipeline(source, reader);
  fed.catch(() => {});
  for await (const content of reader) yield entryOf(content.header as TarHeader, content as TarContent);
  await fed;
  const { _header: last, _buffer: read } = reader as unknown as Internals;
  if (needsEnd && (last !== null || read.shifted === 0)) throw new Error("its end is missing");
}
