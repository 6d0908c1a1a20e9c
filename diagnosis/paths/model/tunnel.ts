// The way of a packet that leaves its node by WireGuard. Pure.

import type { PacketTrace } from "#diagnosis/paths/model/packet-trace.ts";
import { TUNNEL_LINK } from "#net/model/ifname.ts";
import type { Node } from "#proto/gen/types.ts";
import { relayBetween } from "#specs/network/tunnels.ts";

export type TunnelWay = { readonly from: Node; readonly to: Node; readonly relay: Node | undefined };

/** Undefined unless the packet was last seen on its way into the tunnel. */
export const tunnelWayOf = ({ last: { at, header, sighting } }: PacketTrace): TunnelWay | undefined => {
  if (sighting?.link !== TUNNEL_LINK || !sighting.outgoing) return undefined;
  const { nodes } = at.cluster;
  const [from, to] = [at, at.ownerOf(header.destination)].map((end) => nodes.find(({ id }) => id === end?.nodeId));
  return from?.tunnel && to?.tunnel && { from, to, relay: relayBetween(nodes, from, to) };
};
