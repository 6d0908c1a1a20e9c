export type Peeked = {
  /** The first bytes. Fewer than wanted if there are no more. */
  readonly head: Buffer;
  /** All bytes, including those. */
  readonly whole: AsyncIterable<Uint8Array>;
};

async function* prepend(head: Uint8Array, rest: AsyncIterator<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    if (head.length > 0) yield head;
    for (let next = await rest.next(); !next.done; next = await rest.next()) yield next.value;
  } finally {
    await rest.return?.();
  }
}

/** Reads at least `bytes` bytes of a stream in advance. */
export const peek = async (source: AsyncIterable<Uint8Array>, bytes: number): Promise<Peeked> => {
  const iterator = source[Symbol.asyncIterator]();
  let head = Buffer.alloc(0);
  while (head.length < bytes) {
    const next = await iterator.next();
    if (next.done) break;
    head = Buffer.concat([head, next.value]);
  }
  return { head, whole: prepend(head, iterator) };
};
