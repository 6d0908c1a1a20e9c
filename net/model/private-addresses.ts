import { familyOf, parseAddress, splitPrefix } from "#net/model/cidr.ts";

/** The internet does not route these. */
export const PRIVATE_RANGES: readonly string[] = [
  "10.0.0.0/8",
  "100.64.0.0/10",
  "127.0.0.0/8",
  "169.254.0.0/16",
  "172.16.0.0/12",
  "192.168.0.0/16",
  "::1/128",
  "fc00::/7",
  "fe80::/10",
];

/** The leader asks this for all nodes, so the ranges are parsed once. */
const PARSED = PRIVATE_RANGES.map((range) => {
  const { address, length } = splitPrefix(range);
  const family = familyOf(address);
  const hostBits = BigInt((family === 4 ? 32 : 128) - length);
  return { family, hostBits, network: parseAddress(address) >> hostBits };
});

export const isPrivate = (address: string): boolean => {
  const [own, value] = [familyOf(address), parseAddress(address)];
  return PARSED.some(({ family, hostBits, network }) => family === own && value >> hostBits === network);
};
