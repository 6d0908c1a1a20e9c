// Node.js reads pipes and sockets in chunks of at most 64 KiB. As messages, these would cost more on each hop than their bytes.
import type { Readable } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";

/** The size of the messages of a busy stream. */
export const JOINED_BYTES = 256 << 10;

/** Yields the data of a stream. It joins what arrives without a pause, and waits for nothing else. Does not destroy the stream. */
export async function* joinedChunks(stream: Readable): AsyncGenerator<Buffer> {
  for await (const first of stream.iterator({ destroyOnReturn: false })) {
    const chunks: Buffer[] = [first];
    for (let bytes = first.length; bytes < JOINED_BYTES;) {
      if (stream.readableLength === 0) await nextTurn();
      const chunk: Buffer | null = stream.read();
      if (chunk === null) break;
      chunks.push(chunk);
      bytes += chunk.length;
    }
    yield chunks.length === 1 ? first : Buffer.concat(chunks);
  }
}
