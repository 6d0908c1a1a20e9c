// A short, stable digest of text. It derives names from ids and identifies rulesets. It is not cryptographic: a
// collision would not help an attacker, and 64 bits make accidental ones very unlikely.

/**
 * 64 bits as two unsigned halves: two multiplicative hashes with different constants, mixed at the end (murmur3's
 * finaliser).
 */
const halves = (text: string): readonly [number, number] => {
  let a = 0x9e3779b9 ^ text.length;
  let b = 0x85ebca6b;
  for (let i = 0; i < text.length; i++) {
    const c = text.charCodeAt(i);
    a = Math.imul(a ^ c, 0x01000193);
    b = Math.imul(b ^ c, 0x5bd1e995) ^ (a >>> 15);
  }
  return [mix(a ^ (b >>> 7)), mix(b ^ (a << 5))];
};

/** Scrambles 32 bits. Different inputs give different results. */
export const mix = (h: number): number => {
  let x = h;
  x = Math.imul(x ^ (x >>> 16), 0x85ebca6b);
  x = Math.imul(x ^ (x >>> 13), 0xc2b2ae35);
  return (x ^ (x >>> 16)) >>> 0;
};

/** 32 bits of the digest. */
export const digestNumber = (text: string): number => halves(text)[0];

/** The digest as 16 hexadecimal digits. */
export const digestHex = (text: string): string => {
  const [a, b] = halves(text);
  return a.toString(16).padStart(8, "0") + b.toString(16).padStart(8, "0");
};

/** The last `length` (at most 12) characters of the digest in base 36. */
export const digestBase36 = (text: string, length: number): string => {
  const [a, b] = halves(text);
  return ((BigInt(a) << 32n) | BigInt(b)).toString(36).padStart(13, "0").slice(-length);
};
