// Reads files with holes in the pax format 1.0 of GNU tar ("Storing Sparse Files" in its manual). bsdtar writes it by default. The
// content begins with a map of decimal lines: the number of regions, and the offset and size of each. The data of the regions
// follows in the next block.

const BLOCK = 512;
/** As in Go's archive/tar. */
const MAX_MAP_BYTES = 1 << 20;
const PIECE = 256 << 10;

const damaged = (): Error => new Error("the map of a sparse file is wrong");

/** Returns a function that reads at least one byte, and at most `limit`. */
const readerOf = (pieces: AsyncIterator<Uint8Array>): ((limit: number) => Promise<Uint8Array>) => {
  let rest: Uint8Array = new Uint8Array();
  return async (limit) => {
    while (rest.length === 0) {
      const next = await pieces.next();
      if (next.done) throw damaged();
      rest = next.value;
    }
    const piece = rest.subarray(0, limit);
    rest = rest.subarray(limit);
    return piece;
  };
};

/** Returns the offsets and sizes, alternating. */
const readMap = async (read: ReturnType<typeof readerOf>): Promise<number[]> => {
  const numbers: number[] = [];
  let unfinished = "";
  for (let at = 0; at % BLOCK !== 0 || numbers.length <= 2 * (numbers[0] ?? 0); ) {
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

/** Yields the `size` bytes of a file, with zeros for its holes. Throws if the map does not fit the size or the data. */
export async function* fillHoles(content: AsyncIterable<Uint8Array>, size: number): AsyncGenerator<Uint8Array> {
  const pieces = content[Symbol.asyncIterator]();
  const read = readerOf(pieces);
  const map = await readMap(read);
  let at = 0;
  for (let i = 0; i < map.length; i += 2) {
    const [start, end] = [map[i]!, map[i]! + map[i + 1]!];
    if (start < at || end > size) throw damaged();
    yield* zeros(start - at);
    for (at = start; at < end; ) {
      const piece = await read(end - at);
      at += piece.length;
      yield piece;
    }
  }
  // The next entry can only be read after the end of this one.
  if (!(await pieces.next()).done) throw damaged();
  yield* zeros(size - at);
}
