// Arithmetic on prefixes. Numbers are bigint, and text is in canonical form (RFC 5952 for IPv6).

import { IPv4CidrRange, IPv6CidrRange } from "ip-num";
import { attempt } from "#base/attempt.ts";
import {
  canonicalAddress,
  type Family,
  familyOf,
  formatIpv4,
  formatIpv6,
  parseAddress,
  splitPrefix,
} from "#net/model/cidr.ts";

export type Block = {
  readonly family: Family;
  /** The first and last address of the block, as numbers. */
  readonly first: bigint;
  readonly last: bigint;
  readonly length: number;
};

const bitsOf = (family: Family): number => (family === 4 ? 32 : 128);

export const formatAddress = (family: Family, value: bigint): string =>
  family === 4 ? formatIpv4(value) : formatIpv6(value);

/** Blocks that were parsed before: each new network is compared with the subnets and routes of the whole cluster. */
const parsed = new Map<string, Block>();
const MOST_PARSED = 10_000;

/** The block that a prefix stands for; host bits are ignored. Throws RangeError when the text is no prefix. */
export const blockOf = (prefix: string): Block => {
  const known = parsed.get(prefix);
  if (known !== undefined) return known;
  if (parsed.size >= MOST_PARSED) parsed.clear();
  const block = parseBlock(prefix);
  parsed.set(prefix, block);
  return block;
};

const parseBlock = (prefix: string): Block => {
  const { address, length } = splitPrefix(prefix);
  const family = familyOf(address);
  const hostBits = BigInt(bitsOf(family) - length);
  const first = (parseAddress(address) >> hostBits) << hostBits;
  return { family, first, last: first + (1n << hostBits) - 1n, length };
};

/** Like `blockOf`, but returns undefined when the text is no prefix. */
export const readBlock = (text: string): Block | undefined => attempt(() => blockOf(text));

export const formatBlock = (block: Block): string => `${formatAddress(block.family, block.first)}/${block.length}`;

/** Used only for subnets that users enter: ip-num is several times slower than the arithmetic above. */
const rangeOf = (prefix: string): IPv4CidrRange | IPv6CidrRange => {
  const { address, length } = splitPrefix(prefix);
  const cidr = `${canonicalAddress(address)}/${length}`;
  return familyOf(address) === 4 ? IPv4CidrRange.fromCidr(cidr) : IPv6CidrRange.fromCidr(cidr);
};

/** Canonical "network/length"; host bits are cleared. */
export const canonicalPrefix = (prefix: string): string =>
  `${canonicalAddress(rangeOf(prefix).getFirst().toString())}/${splitPrefix(prefix).length}`;

export const hasHostBits = (prefix: string): boolean =>
  blockOf(prefix).first !== parseAddress(splitPrefix(prefix).address);

export const overlap = (a: Block, b: Block): boolean => a.family === b.family && a.first <= b.last && b.first <= a.last;

export const within = (outer: Block, inner: Block): boolean =>
  outer.family === inner.family && outer.first <= inner.first && inner.last <= outer.last;

/**
 * The addresses that hosts may have: all except the network and broadcast addresses of IPv4 and the subnet-router
 * anycast address of IPv6 (RFC 4291).
 */
export const usable = (block: Block): { readonly first: bigint; readonly last: bigint } => {
  const pointToPoint = bitsOf(block.family) - block.length <= 1;
  if (pointToPoint) return { first: block.first, last: block.last };
  return { first: block.first + 1n, last: block.family === 4 ? block.last - 1n : block.last };
};
