// Splits zstd data into its frames (RFC 8878 §3.1). Node's decoder stops after the first one, and layers in the format
// zstd:chunked have one for each file.
import { PieceReader } from "#base/piece-reader.ts";

type Bytes = AsyncIterable<Uint8Array>;

const FRAME_MAGIC = 0xfd2fb528;
/** Without its lowest four bits. */
const SKIPPABLE_MAGIC = 0x184d2a5;
const SINGLE_SEGMENT = 0x20;
const HAS_CHECKSUM = 0x04;
/** Such a block has one byte, whatever its size. */
const RLE_BLOCK = 1;

/** The size of the fields that follow the descriptor of a frame: window, dictionary and content size. */
const headerBytes = (descriptor: number): number => {
  const window = descriptor & SINGLE_SEGMENT ? 0 : 1;
  return window + [0, 1, 2, 4][descriptor & 3]! + [1 - window, 2, 4, 8][descriptor >> 6]!;
};

async function* frameAt(reader: PieceReader, magic: Buffer): AsyncGenerator<Uint8Array> {
  const descriptor = await reader.exactly(1);
  yield Buffer.concat([magic, descriptor, await reader.exactly(headerBytes(descriptor[0]!))]);
  for (let isLast = false; !isLast;) {
    const header = await reader.exactly(3);
    const bits = header.readUIntLE(0, 3);
    isLast = (bits & 1) === 1;
    const size = ((bits >> 1) & 3) === RLE_BLOCK ? 1 : bits >> 3;
    yield header;
    yield* reader.upTo(reader.position() + size);
  }
  if (descriptor[0]! & HAS_CHECKSUM) yield await reader.exactly(4);
}

/** Yields the frames with content. Read each one to its end. Throws if the data is damaged or truncated. */
export async function* zstdFrames(source: Bytes): AsyncGenerator<Bytes> {
  const reader = new PieceReader(source);
  try {
    while (!(await reader.isAtEnd())) {
      const magic = await reader.exactly(4);
      const number = magic.readUInt32LE();
      if (number === FRAME_MAGIC) yield frameAt(reader, magic);
      else if (number >>> 4 === SKIPPABLE_MAGIC) await reader.skip((await reader.exactly(4)).readUInt32LE());
      else throw new Error("a zstd frame is followed by other data");
    }
  } finally {
    await reader.close();
  }
}
