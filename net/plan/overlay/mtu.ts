import { familyOf, splitPrefix } from "#net/model/cidr.ts";
import type { HostNetworks, NodeDataPath } from "#net/model/host-networks.ts";
import { isTunnelled } from "#net/model/host-networks.ts";
import type { HostState, LinkState } from "#net/model/host-state.ts";

/**
 * By family of the underlay: IP 20 or 40, UDP 8, VXLAN 8 and inner Ethernet 14 bytes (RFC 7348 §5). An MTU excludes the
 * outer Ethernet.
 */
export const VXLAN_OVERHEAD_BYTES = { 4: 50, 6: 70 } as const;

/** Links with a smaller MTU can't have IPv6 (RFC 8200 §5). */
export const IPV6_MINIMUM_BYTES = 1280;

/**
 * The MTU of an overlay's links, in bytes. `askedBytes`: the one that the user wants; 0 for the largest that the
 * underlay allows. The result exceeds that limit only if IPv6 needs it, and the kernel then fragments the outer
 * packets.
 */
export const overlayMtu = (underlayMtuBytes: number, vtep: string, askedBytes: number, hasIpv6: boolean): number => {
  const possible = Math.max(underlayMtuBytes - VXLAN_OVERHEAD_BYTES[familyOf(vtep)], hasIpv6 ? IPV6_MINIMUM_BYTES : 0);
  return askedBytes > 0 ? Math.min(askedBytes, possible) : possible;
};

/**
 * ESP in transport mode takes 8 bytes for its header, 8 for the IV, 2 for its trailer and 16 for the tag. It pads the
 * packet, with the trailer, to a multiple of 4 bytes (RFC 4303 section 2, RFC 4106). A UDP header has 8 bytes.
 *
 * @param inUdp whether ESP packets are sent in UDP packets
 * @return the largest packet that fits into `mtuBytes` after encryption
 */
export const espPayloadMtu = (mtuBytes: number, vtep: string, inUdp: boolean): number => {
  const ipBytes = { 4: 20, 6: 40 }[familyOf(vtep)];
  return ipBytes + Math.floor((mtuBytes - ipBytes - (inUdp ? 8 : 0) - 32) / 4) * 4 - 2;
};

type Peer = { readonly vtep: string };
const addressesOf = (peers: readonly Peer[]): readonly string[] => [...new Set(peers.map(({ vtep }) => vtep))];

/** The addresses of all hosts that this host sends VXLAN packets to. */
export const peersOf = ({ remotes, networks }: HostNetworks): readonly string[] =>
  addressesOf([...remotes, ...networks.flatMap(({ mesh }) => mesh?.others ?? [])]);

/** The link of the host that has the VTEP address. Undefined if there is none. */
export const linkWithVtep = (vtep: string, { namespaces }: HostState): LinkState | undefined => {
  const { addresses, links } = namespaces.get("")!;
  const own = addresses.values().find(({ address }) => splitPrefix(address).address === vtep);
  return own && links.get(own.link);
};

export const ETHERNET_MTU_BYTES = 1500;

/** The smallest MTU on the paths to the peers, in bytes; without a path to any of them, that of the link with the VTEP address. */
export const underlayMtu = (node: NodeDataPath, peers: readonly Peer[], state: HostState): number => {
  const { vtep, pathLimits, tunnel } = node;
  if (vtep === tunnel?.address) return tunnel.mtuBytes;
  const ways = addressesOf(peers).flatMap((peer) => {
    if (isTunnelled(node, peer)) return tunnel!.mtuBytes;
    const ofRoute = state.pathMtuBytes.get(peer);
    return ofRoute ? Math.min(ofRoute, pathLimits?.[peer] ?? ofRoute) : [];
  });
  return ways.length > 0 ? Math.min(...ways) : (linkWithVtep(vtep, state)?.mtuBytes ?? ETHERNET_MTU_BYTES);
};
