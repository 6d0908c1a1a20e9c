// Addresses and prefixes as text in canonical form (dotted quad, RFC 5952), so that equal addresses are equal strings.
import { succeeds } from "#base/attempt.ts";

export type Family = 4 | 6;

export const familyOf = (address: string): Family => (address.includes(":") ? 6 : 4);

export type Prefix = { readonly address: string; readonly length: number };

const LENGTH = /^(0|[1-9]\d{0,2})$/;

/** Splits "10.77.0.3/24" into address and length. Throws RangeError when the text is not a prefix. */
export const splitPrefix = (text: string): Prefix => {
  const slash = text.indexOf("/");
  const address = text.slice(0, slash);
  const digits = text.slice(slash + 1);
  const length = Number(digits);
  const bits = familyOf(address) === 4 ? 32 : 128;
  if (slash <= 0 || !LENGTH.test(digits) || length > bits) throw new RangeError(`not a prefix: ${text}`);
  return { address, length };
};

/** The address as a number, big endian. Throws RangeError when it is not an address. */
export const parseAddress = (text: string): bigint => (familyOf(text) === 4 ? parseIpv4(text) : parseIpv6(text));

/** Without leading zeros, which some programs read as octal numbers (RFC 6943, section 3.1.1). */
const IPV4 = /^(0|[1-9]\d{0,2})\.(0|[1-9]\d{0,2})\.(0|[1-9]\d{0,2})\.(0|[1-9]\d{0,2})$/;

const parseIpv4 = (text: string): bigint => {
  const parts = IPV4.exec(text);
  let value = 0;
  for (let i = 1; i <= 4; i++) {
    const part = Number(parts?.[i] ?? 256);
    if (part > 255) throw new RangeError(`not an IPv4 address: ${text}`);
    value = value * 256 + part;
  }
  return BigInt(value);
};

const parseIpv6 = (text: string): bigint => {
  const sides = text.split("::");
  if (sides.length > 2) throw new RangeError(`not an IPv6 address: ${text}`);
  const groups = (side: string | undefined): string[] => (side ? side.split(":") : []);
  const head = groups(sides[0]);
  const tail = groups(sides[1]);
  const gap = 8 - head.length - tail.length;
  if (sides.length === 1 ? gap !== 0 : gap < 1) throw new RangeError(`not an IPv6 address: ${text}`);
  return [...head, ...new Array<string>(gap).fill("0"), ...tail].reduce((sum, group) => {
    if (!/^[0-9a-fA-F]{1,4}$/.test(group)) throw new RangeError(`not an IPv6 address: ${text}`);
    return (sum << 16n) | BigInt(Number.parseInt(group, 16));
  }, 0n);
};

export const formatIpv4 = (value: bigint): string => {
  const number = Number(value);
  return `${(number >>> 24) & 255}.${(number >>> 16) & 255}.${(number >>> 8) & 255}.${number & 255}`;
};

/** RFC 5952: lower case, no leading zeros, the longest run of two or more zero groups (the first of equals) as "::". */
export const formatIpv6 = (value: bigint): string => {
  const groups = Array.from({ length: 8 }, (_, i) => Number((value >> BigInt(112 - 16 * i)) & 0xffffn));
  let best = { start: -1, length: 1 };
  for (let i = 0; i < 8; i++) {
    let n = 0;
    while (i + n < 8 && groups[i + n] === 0) n++;
    if (n > best.length) best = { start: i, length: n };
  }
  const hex = groups.map((g) => g.toString(16));
  if (best.start < 0) return hex.join(":");
  return `${hex.slice(0, best.start).join(":")}::${hex.slice(best.start + best.length).join(":")}`;
};

/** The canonical form of an address. Throws RangeError when the text is not an address. */
export const canonicalAddress = (text: string): string =>
  familyOf(text) === 4 ? formatIpv4(parseIpv4(text)) : formatIpv6(parseIpv6(text));

export const isAddress = (text: string): boolean => succeeds(() => parseAddress(text));

/** The prefix of a single address, which may come with the length of its subnet. */
export const hostPrefix = (address: string): string =>
  `${address.split("/", 1)[0]}/${familyOf(address) === 4 ? 32 : 128}`;

export const isLoopback = (address: string): boolean => address === "::1" || address.startsWith("127.");

export const isLinkLocal6 = (address: string): boolean => /^fe[89ab]/i.test(address);

/** Whether the address is inside the prefix. False when the families differ. */
export const contains = (prefix: string, address: string): boolean => {
  const p = splitPrefix(prefix);
  if (familyOf(p.address) !== familyOf(address)) return false;
  const hostBits = BigInt((familyOf(address) === 4 ? 32 : 128) - p.length);
  return parseAddress(p.address) >> hostBits === parseAddress(address) >> hostBits;
};

/** The prefix without its host bits: "10.77.0.0/24" for "10.77.0.3/24". */
export const networkOf = (prefix: string): string => {
  const { address, length } = splitPrefix(prefix);
  const [bits, format] = familyOf(address) === 4 ? [32, formatIpv4] : [128, formatIpv6];
  const hostBits = BigInt(bits - length);
  return `${format((parseAddress(address) >> hostBits) << hostBits)}/${length}`;
};
