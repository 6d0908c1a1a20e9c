/** Reads a stream into memory, and stops when it has more than `maxBytes`. The length of the result shows whether it has. */
export const readUpTo = async (stream: AsyncIterable<Uint8Array>, maxBytes: number): Promise<Buffer> => {
  const pieces: Uint8Array[] = [];
  let size = 0;
  for await (const piece of stream) {
    pieces.push(piece);
    size += piece.length;
    if (size > maxBytes) break;
  }
  return Buffer.concat(pieces);
};
