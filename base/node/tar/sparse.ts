// Reads files with holes ("Storing Sparse Files" in the manual of GNU tar). An archive has only their regions with data, and a map
// of these. Each format has the map at another place.
import { PieceReader } from "#base/piece-reader.ts";
import type { PaxRecord } from "./pax.ts";
import { numberAt, type TarHeader, wholeNumber } from "./read-header.ts";
import { BLOCK } from "./write-header.ts";

export type Holes = {
  /** Of the whole file. */
  readonly size: number;
  /** The offsets and sizes of the regions, alternating. Absent: the content begins with them. */
  readonly map?: readonly number[];
};

/** As in Go's archive/tar. */
const MAX_MAP_BYTES = 1 << 20;
const PIECE = 256 << 10;

const damaged = (): Error => new Error("the map of a sparse file is wrong");

/** Each region has two numbers of 12 bytes. */
const gnuRegions = (block: Buffer, start: number, end: number): number[] => {
  const numbers: number[] = [];
  for (let at = start; at < end && block[at] !== 0; at += 24)
    numbers.push(wholeNumber(numberAt(block, at, 12)), wholeNumber(numberAt(block, at + 12, 12)));
  return numbers;
};

/** The format GNU has the map in the header. If it is longer, blocks with the rest follow. */
export const gnuHoles = async (header: Buffer, reader: PieceReader): Promise<Holes> => {
  const map = gnuRegions(header, 386, 482);
  const limit = reader.position() + MAX_MAP_BYTES;
  for (let hasMore = header[482] !== 0; hasMore;) {
    if (reader.position() >= limit) throw damaged();
    const block = await reader.exactly(BLOCK);
    map.push(...gnuRegions(block, 0, 504));
    hasMore = block[504] !== 0;
  }
  return { size: wholeNumber(numberAt(header, 483, 12)), map };
};

/** Version 0.0 has a record for each number, and 0.1 one for all. Undefined if the entry has no holes. */
export const paxHoles = ({ type, pax }: TarHeader, records: readonly PaxRecord[]): Holes | undefined => {
  if (type !== "file" || !records.some(([name]) => name.startsWith("GNU.sparse."))) return undefined;
  const size = wholeNumber(pax.get("GNU.sparse.realsize") ?? pax.get("GNU.sparse.size"));
  if (pax.get("GNU.sparse.major") === "1") return { size };
  const lists = records.filter(([name]) => /^GNU\.sparse\.(?:map|offset|numbytes)$/.test(name));
  return { size, map: lists.flatMap(([, list]) => list.split(",").map(wholeNumber)) };
};

/** Version 1.0, which bsdtar writes, has decimal lines: the number of regions, and the map. The data follows in the next block. */
const readMap = async (read: (limit: number) => Promise<Uint8Array>): Promise<number[]> => {
  const numbers: number[] = [];
  let unfinished = "";
  for (let at = 0; at % BLOCK !== 0 || numbers.length <= 2 * (numbers[0] ?? 0);) {
    if (at >= MAX_MAP_BYTES) throw damaged();
    const piece = await read(BLOCK - (at % BLOCK));
    at += piece.length;
    const lines = (unfinished + Buffer.from(piece).toString("latin1")).split("\n");
    unfinished = lines.pop()!;
    if (unfinished.length > BLOCK || !lines.every((line) => /^\d{1,15}$/.test(line))) throw damaged();
    numbers.push(...lines.map(Number));
  }
  return numbers.slice(1, 1 + 2 * numbers[0]!);
};

function* zeros(count: number): Generator<Uint8Array> {
  for (let left = count; left > 0; left -= PIECE) yield Buffer.alloc(Math.min(left, PIECE));
}

/** Yields the bytes of a file, with zeros for its holes. Throws if the map does not fit the size or the data. */
export async function* fillHoles(content: AsyncIterable<Uint8Array>, holes: Holes): AsyncGenerator<Uint8Array> {
  const { size } = holes;
  const reader = new PieceReader(content);
  const read = async (limit: number): Promise<Uint8Array> => {
    if (await reader.isAtEnd()) throw damaged();
    return reader.some(limit);
  };
  const map = holes.map ?? (await readMap(read));
  if (map.length % 2 !== 0) throw damaged();
  let at = 0;
  for (let i = 0; i < map.length; i += 2) {
    const [start, end] = [map[i]!, map[i]! + map[i + 1]!];
    if (start < at || end > size) throw damaged();
    yield* zeros(start - at);
    for (at = start; at < end;) {
      const piece = await read(end - at);
      at += piece.length;
      yield piece;
    }
  }
  if (!(await reader.isAtEnd())) throw damaged();
  yield* zeros(size - at);
}
