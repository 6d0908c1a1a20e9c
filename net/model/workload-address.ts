// The source addresses by which a server with `allow_from` recognises containers at its published ports
// (docs/design/policy-names.md). They are digests, so nothing is allocated or stored.
import { type Family, formatIpv4, formatIpv6, parseAddress, splitPrefix } from "#net/model/cidr.ts";
import { digestHex } from "#net/model/digest.ts";

export const WORKLOAD_RANGES = { 4: "244.0.0.0/6", 6: "fd74:7377:6172:6e::/64" } as const;
/** Used only between an overlay and its host, which must know the overlay to route the answers. */
export const HOP_RANGES = { 4: "250.0.0.0/7", 6: "fd74:7377:6172:6f::/64" } as const;

const addressIn = (range: string, family: Family, text: string): string => {
  const { address, length } = splitPrefix(range);
  const offset = BigInt.asUintN((family === 4 ? 32 : 128) - length, BigInt(`0x${digestHex(text)}`));
  return (family === 4 ? formatIpv4 : formatIpv6)(parseAddress(address) + offset);
};

export const workloadAddress = (id: string, family: Family): string => addressIn(WORKLOAD_RANGES[family], family, id);

export const isAddressOfWorkload = (address: string, id: string): boolean =>
  address === workloadAddress(id, 4) || address === workloadAddress(id, 6);

export const hopAddress = (id: string, networkId: string, family: Family): string =>
  addressIn(HOP_RANGES[family], family, `${id} ${networkId}`);
