// Reads a stream in parts of given sizes.

export type ByteReader = {
  /** The number of bytes that were returned or skipped. */
  position(): number;
  isAtEnd(): Promise<boolean>;
  /** Returns at least one byte, and at most `limit`. This and the following throw at the end of the stream. */
  some(limit: number): Promise<Buffer>;
  exactly(count: number): Promise<Buffer>;
  skip(count: number): Promise<void>;
};

export const createByteReader = (pieces: AsyncIterator<Uint8Array>): ByteReader => {
  let rest: Buffer = Buffer.alloc(0);
  let position = 0;
  const isAtEnd = async (): Promise<boolean> => {
    while (rest.length === 0) {
      const { done, value } = await pieces.next();
      if (done) return true;
      rest = Buffer.from(value.buffer, value.byteOffset, value.byteLength);
    }
    return false;
  };
  const some = async (limit: number): Promise<Buffer> => {
    if (rest.length === 0 && (await isAtEnd())) throw new Error("unexpected end of data");
    const piece = rest.subarray(0, limit);
    rest = rest.subarray(piece.length);
    position += piece.length;
    return piece;
  };
  return {
    position: () => position,
    isAtEnd,
    some,
    async exactly(count) {
      const bytes = Buffer.alloc(count);
      for (let at = 0; at < count; ) at += (await some(count - at)).copy(bytes, at);
      return bytes;
    },
    async skip(count) {
      for (let left = count; left > 0; ) left -= (await some(left)).length;
    },
  };
};

/** Yields the bytes before the position `end`. */
export async function* bytesUpTo(reader: ByteReader, end: number): AsyncGenerator<Uint8Array> {
  while (reader.position() < end) yield await reader.some(end - reader.position());
}
