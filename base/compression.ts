// Recognizes compressed data by its magic number: RFC 1952 §2.3.1, RFC 8878 §3.1, §2.1.1.1 of "The .xz File Format", and for
// bzip2 its header with the beginning of the first block. "BZh" alone could be the first name in a tar archive.

export type Compression = "gzip" | "zstd" | "xz" | "bzip2";

/** The number of bytes that `compressionOf` needs. */
export const MAGIC_BYTES = 10;

/** As hexadecimal digits. */
const MAGIC: readonly (readonly [Compression, RegExp])[] = [
  ["gzip", /^1f8b/],
  ["zstd", /^(?:28b52ffd|5.2a4d18)/],
  ["xz", /^fd377a585a00/],
  ["bzip2", /^425a683[1-9]314159265359/],
];

/** The compression of data that begins with `head`. Undefined if it is not compressed. */
export const compressionOf = (head: Uint8Array): Compression | undefined => {
  const digits = Array.from(head.subarray(0, MAGIC_BYTES), (byte) => byte.toString(16).padStart(2, "0")).join("");
  return MAGIC.find(([, magic]) => magic.test(digits))?.[0];
};
