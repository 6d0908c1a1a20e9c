// The addresses and names of VPN clients (docs/design/vpn.md).

import { formatIpv4, parseAddress, splitPrefix } from "#net/model/cidr.ts";

/** Not routed on the internet (RFC 2544). Unlike 240.0.0.0/4, Windows accepts it. */
export const VPN_SUBNET = "198.18.128.0/18";
const ADDRESSES_PER_CLIENT = 4;
export const MOST_VPN_CLIENTS: number = 2 ** (32 - splitPrefix(VPN_SUBNET).length) / ADDRESSES_PER_CLIENT;

export type VpnPeer = {
  readonly publicKey: string;
  /** Selects its addresses. */
  readonly index: number;
  /** In ms since 1970. 0: never. */
  readonly expiresAt: number;
};

/** `hub` and `resolver` are a /31: the two ends of the veth that leads to the client's namespace. */
export type VpnAddresses = { readonly hub: string; readonly resolver: string; readonly client: string };

export const vpnAddresses = (index: number): VpnAddresses => {
  const first = parseAddress(splitPrefix(VPN_SUBNET).address) + BigInt(index * ADDRESSES_PER_CLIENT);
  return { hub: formatIpv4(first), resolver: formatIpv4(first + 1n), client: formatIpv4(first + 2n) };
};

export const vpnDomain = (network: string): string => `${network.toLowerCase()}.internal`;

/** An underscore is not valid in a host name, so a client may refuse it in a search domain. */
export const vpnSearchDomain = (network: string): string => vpnDomain(network).replaceAll("_", "-");
