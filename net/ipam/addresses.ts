// Allocates addresses of a subnet in ascending order. The search continues after the last allocated address, so that a
// released one is not reused immediately.
import { familyOf, parseAddress, splitPrefix } from "#net/model/cidr.ts";
import { blockOf, formatAddress, usable } from "./prefix.ts";

/** `range`: the part of the subnet from which addresses are allocated; "" for the whole subnet. */
export type AddressSpace = { readonly subnet: string; readonly range: string };

const boundsOf = ({ subnet, range }: AddressSpace): { first: bigint; last: bigint } => {
  const all = usable(blockOf(subnet));
  if (range === "") return all;
  const part = blockOf(range);
  const bounds = { first: part.first, last: part.last };
  if (bounds.first < all.first) bounds.first = all.first;
  if (bounds.last > all.last) bounds.last = all.last;
  return bounds;
};

/** The number of addresses, including gateways and reserved ones. At most 2^53 - 1. */
export const capacity = (space: AddressSpace): number => {
  const { first, last } = boundsOf(space);
  const size = last - first + 1n;
  return size > BigInt(Number.MAX_SAFE_INTEGER) ? Number.MAX_SAFE_INTEGER : Number(size);
};

/** Returns a function that checks whether an address can be allocated here. Network and broadcast addresses can't. */
export const insideOf = (space: AddressSpace): ((address: string) => boolean) => {
  const { family } = blockOf(space.subnet);
  const { first, last } = boundsOf(space);
  return (address) => {
    if (familyOf(address) !== family) return false;
    const value = parseAddress(address);
    return first <= value && value <= last;
  };
};

/** The latest result of `nextFree` in each space. The next search usually continues there, and need not parse it. */
const latest = new WeakMap<AddressSpace, { readonly address: string; readonly value: bigint }>();

const numberOf = (space: AddressSpace, address: string): bigint => {
  const known = latest.get(space);
  return known?.address === address ? known.value : parseAddress(address);
};

/**
 * The next free address after `last`, without prefix length. After the end the search continues at the beginning.
 * Undefined when all addresses are held.
 */
export const nextFree = (
  space: AddressSpace,
  held: { has(address: string): boolean; readonly size: number },
  last = "",
): string | undefined => {
  const { family } = blockOf(space.subnet);
  const bounds = boundsOf(space);
  const given = last === "" ? bounds.first - 1n : numberOf(space, last);
  let value = given >= bounds.first - 1n && given < bounds.last ? given + 1n : bounds.first;
  const count = bounds.last - bounds.first + 1n;
  let tries = count;
  for (let i = 0n; i < tries; i++) {
    // Among size + 1 candidates at least one is free, so a /64 is never searched completely. `size` is read late,
    // because it may be expensive and most searches end sooner.
    if (i === 32n && BigInt(held.size) < count) tries = BigInt(held.size) + 1n;
    const address = formatAddress(family, value);
    if (!held.has(address)) {
      latest.set(space, { address, value });
      return address;
    }
    value = value === bounds.last ? bounds.first : value + 1n;
  }
  return undefined;
};

/** The first usable address that is not reserved, which is the default for the gateway. */
export const firstAddress = (subnet: string, reserved: readonly string[] = []): string =>
  nextFree({ subnet, range: "" }, new Set(reserved)) ??
  formatAddress(blockOf(subnet).family, usable(blockOf(subnet)).first);

/** Adds the subnet's prefix length to an address: "10.77.0.3" in 10.77.0.0/24 becomes "10.77.0.3/24". */
export const withLength = (address: string, subnet: string): string => `${address}/${splitPrefix(subnet).length}`;
