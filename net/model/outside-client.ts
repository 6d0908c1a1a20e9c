// The clients outside the cluster that probes stand for.
import { familyOf, formatIpv4, formatIpv6, parseAddress, splitPrefix } from "#net/model/cidr.ts";

/** Addresses for documentation (RFC 5737, RFC 3849). They stand for the internet. */
export const FAR_AWAY = ["203.0.113.113", "2001:db8:7473::113"] as const;

/** The last address but one in the subnet of this one, which a host rarely has, or the next free one below. Undefined if there is none. */
export const strangerIn = (cidr: string, taken: readonly string[]): string | undefined => {
  const { address, length } = splitPrefix(cidr);
  const [bits, format] = familyOf(address) === 4 ? [32, formatIpv4] : [128, formatIpv6];
  const mask = (1n << BigInt(bits - length)) - 1n;
  const end = parseAddress(address) | mask;
  // A subnet of two addresses reserves none.
  const reserved = mask > 1n ? 1n : 0n;
  for (let other = end - reserved; other >= end - mask + reserved; other--)
    if (!taken.includes(format(other))) return format(other);
  return undefined;
};

/** The packets are spread over this time, so that they stay below usual limits of rate. */
export const SPREAD_MS = 700;
