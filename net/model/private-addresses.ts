import { contains } from "#net/model/cidr.ts";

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

export const isPrivate = (address: string): boolean => PRIVATE_RANGES.some((range) => contains(range, address));
