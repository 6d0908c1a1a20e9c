// Reads tar archives. tar-stream changes binary attributes and names that are not UTF-8, and can't read files with holes.
import { PieceReader } from "#base/piece-reader.ts";
import { type PaxRecord, paxRecords, XATTR } from "./pax.ts";
import { decodeHeader, flagOf, GNU_SPARSE, sizeOf, type TarHeader, textAt } from "./read-header.ts";
import { fillHoles, gnuHoles, paxHoles } from "./sparse.ts";
import { BLOCK } from "./write-header.ts";

export type TarEntry = { readonly header: TarHeader; readonly content: AsyncIterable<Uint8Array> };

/** The extended attributes of an entry. */
export const xattrsOf = ({ pax }: TarHeader): Record<string, Buffer> =>
  Object.fromEntries(
    [...pax]
      .filter(([key]) => key.startsWith(XATTR))
      .map(([key, value]) => [key.slice(XATTR.length), Buffer.from(value, "latin1")]),
  );

/** They are kept in memory. */
const MAX_EXTENSION_BYTES = 4 << 20;

/** Entries that describe the next one, by their type flag. As in Go's archive/tar, global records have no effect. */
const EXTENSIONS: ReadonlyMap<string, (bytes: Buffer) => PaxRecord[]> = new Map([
  ["L", (bytes): PaxRecord[] => [["path", textAt(bytes, 0, bytes.length)]]],
  ["K", (bytes): PaxRecord[] => [["linkpath", textAt(bytes, 0, bytes.length)]]],
  ["x", paxRecords],
  ["g", () => []],
]);

/** Skips what is left before the position `end`, and the rest of its block. */
const skipTo = (reader: PieceReader, end: number): Promise<void> =>
  reader.skip(Math.ceil(end / BLOCK) * BLOCK - reader.position());

const readExtension = async (reader: PieceReader, size: number): Promise<Buffer> => {
  if (size > MAX_EXTENSION_BYTES) throw new Error("a header is too large");
  const bytes = await reader.exactly(size);
  await skipTo(reader, reader.position());
  return bytes;
};

/**
 * Reads what follows the first block of zeros, because callers hash the whole stream. Other programs don't see entries there, so
 * unpacking them would let an image hide files from those who check it.
 */
const skipRest = async (reader: PieceReader): Promise<void> => {
  const end = reader.position() + BLOCK;
  while (!(await reader.isAtEnd())) {
    const isMark = reader.position() < end;
    const piece = await reader.some(isMark ? end - reader.position() : Number.MAX_SAFE_INTEGER);
    if (isMark && piece.some((byte) => byte !== 0)) throw new Error("a header is wrong");
  }
};

async function* entriesOf(reader: PieceReader, needsEnd: boolean): AsyncGenerator<TarEntry> {
  /** By type flag, so that an endless row of them takes no more memory. */
  const extensions = new Map<string, PaxRecord[]>();
  while (!(await reader.isAtEnd())) {
    const block = await reader.exactly(BLOCK);
    const flag = flagOf(block);
    if (flag === undefined) return skipRest(reader);
    const decode = EXTENSIONS.get(flag);
    if (decode !== undefined) {
      extensions.set(flag, decode(await readExtension(reader, sizeOf(block))));
      continue;
    }
    const records = [...extensions.values()].flat();
    extensions.clear();
    const header = decodeHeader(block, flag, new Map(records));
    const holes = flag === GNU_SPARSE ? await gnuHoles(block, reader) : paxHoles(header, records);
    const end = reader.position() + header.size;
    const content = reader.upTo(end);
    if (holes === undefined) yield { header, content };
    else yield { header: { ...header, size: holes.size }, content: fillHoles(content, holes) };
    await reader.skip(end - reader.position());
    // umoci has written layers that end with the last byte of a file.
    if (!(await reader.isAtEnd())) await skipTo(reader, end);
  }
  if (needsEnd) throw new Error("its end is missing");
}

/**
 * Yields the entries of a tar stream without compression. Requesting the next entry skips the rest of the content. Leaving the loop
 * early closes the source.
 * @param needsEnd require the blocks that mark the end. Some programs omit them, but without them an archive that was cut
 * between two entries looks complete
 * @throws the source's errors, or an Error when the stream is damaged or truncated
 */
export async function* plainTarEntries(source: AsyncIterable<Uint8Array>, needsEnd = false): AsyncGenerator<TarEntry> {
  const reader = new PieceReader(source);
  try {
    yield* entriesOf(reader, needsEnd);
  } finally {
    await reader.close();
  }
}
