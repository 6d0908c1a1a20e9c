// Fast checksums for comparing histories. They detect differences, not forgery.
import { crc32 } from "node:zlib";

/** Up to this many bytes a loop is faster than the call into zlib. */
const SHORT = 96;

export const checksum = (bytes: Uint8Array, seed: number): number => {
  if (bytes.length > SHORT) return crc32(bytes, seed >>> 0);
  let sum = seed ^ bytes.length;
  for (let i = 0; i < bytes.length; i++) sum = Math.imul(sum ^ bytes[i]!, 0x01000193);
  return (sum ^ (sum >>> 15)) >>> 0;
};
