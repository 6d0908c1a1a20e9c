// Finds the prefixes around an address, at a cost that does not depend on their number. Pure.
import { type Block, blockOf } from "#net/ipam/prefix.ts";

const BITS = { 4: 32, 6: 128 } as const;

/** Returns those that contain a prefix or equal it, the longest first. */
export type PrefixFinder = (prefix: string) => string[];

const keyOf = ({ family, first }: Block, length: number): string =>
  `${family} ${length} ${first >> BigInt(BITS[family] - length)}`;

export const prefixFinder = (prefixes: Iterable<string>): PrefixFinder => {
  const blocks = [...prefixes].map((prefix) => ({ prefix, ...blockOf(prefix) }));
  if (blocks.length === 0) return () => [];
  const byKey = new Map(blocks.map((block) => [keyOf(block, block.length), block.prefix]));
  const lengths = [...new Set(blocks.map(({ length }) => length))].sort((a, b) => b - a);
  return (prefix) => {
    const block = blockOf(prefix);
    return lengths.flatMap((length) => (length <= block.length && byKey.get(keyOf(block, length))) || []);
  };
};
