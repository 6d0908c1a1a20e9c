// Reads given numbers of bytes from a sequence of pieces of any size. Results may share their memory with the pieces.
export class PieceReader {
  #pieces: AsyncIterator<Uint8Array>;
  #rest: Buffer = Buffer.alloc(0);
  #position = 0;

  constructor(pieces: AsyncIterable<Uint8Array>) {
    this.#pieces = pieces[Symbol.asyncIterator]();
  }

  /** The number of bytes that were returned or skipped. */
  position(): number {
    return this.#position;
  }

  async isAtEnd(): Promise<boolean> {
    while (this.#rest.length === 0) {
      const { done, value } = await this.#pieces.next();
      if (done) return true;
      this.#rest = Buffer.from(value.buffer, value.byteOffset, value.byteLength);
    }
    return false;
  }

  /** Reads `count` bytes; undefined when there are fewer left. */
  async read(count: number): Promise<Buffer | undefined> {
    const parts: Buffer[] = [];
    for (const end = this.#position + count; this.#position < end;) {
      if (this.#rest.length === 0 && (await this.isAtEnd())) return undefined;
      parts.push(this.#take(end - this.#position));
    }
    return parts.length === 1 ? parts[0] : Buffer.concat(parts);
  }

  /** Returns at least one byte, and at most `limit`. This and the following throw at the end of the stream. */
  async some(limit: number): Promise<Buffer> {
    if (this.#rest.length === 0 && (await this.isAtEnd())) throw new Error("unexpected end of data");
    return this.#take(limit);
  }

  /** Returns a copy. */
  async exactly(count: number): Promise<Buffer> {
    const bytes = Buffer.allocUnsafe(count);
    for (let at = 0; at < count;) at += (await this.some(count - at)).copy(bytes, at);
    return bytes;
  }

  async skip(count: number): Promise<void> {
    for (let left = count; left > 0;) left -= (await this.some(left)).length;
  }

  /** Yields the bytes before the position `end`. */
  async *upTo(end: number): AsyncGenerator<Uint8Array> {
    while (this.#position < end) yield await this.some(end - this.#position);
  }

  async close(): Promise<void> {
    await this.#pieces.return?.();
  }

  #take(limit: number): Buffer {
    const part = this.#rest.subarray(0, limit);
    this.#rest = this.#rest.subarray(part.length);
    this.#position += part.length;
    return part;
  }
}
