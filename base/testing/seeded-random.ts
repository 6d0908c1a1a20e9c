import type { Random } from "#base/random.ts";

/**
 * Returns a deterministic generator for tests and simulators. Not for secrets. It is sfc32, Chris Doty-Humphrey's
 * "small fast counting" generator, whose counter ensures a period of at least 2^32. The seed is hashed, so that similar
 * seeds give unrelated sequences.
 */
export const seededRandom = (seed: number): Random => {
  let a = Math.imul(seed ^ (seed >>> 16), 0x45d9f3b) | 0;
  let b = Math.imul(a ^ (a >>> 16), 0x45d9f3b) | 0;
  let c = b ^ seed ^ 0x9e3779b9;
  let counter = 1;
  const next = (): number => {
    const sum = (a + b + counter) | 0;
    counter = (counter + 1) | 0;
    a = b ^ (b >>> 9);
    b = (c + (c << 3)) | 0;
    c = (((c << 21) | (c >>> 11)) + sum) | 0;
    return sum >>> 0;
  };
  for (let i = 0; i < 16; i++) next();
  return { int: (below) => Math.floor((next() / 2 ** 32) * below), float: () => next() / 2 ** 32 };
};
