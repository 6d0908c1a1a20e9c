// Turns the tunnels of the node view into this node's data path. Pure.

import { withPort } from "#base/text/host-port.ts";
import { familyOf, hostPrefix } from "#net/model/cidr.ts";
import type { HostTunnel } from "#net/model/host-networks.ts";
import type { WireGuardKey, WireGuardPeer } from "#net/model/wireguard.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { TunnelPeer, TunnelSettings } from "#proto/gen/tunnel.ts";
import { dialledAddress, needsRelay } from "#proto/model/tunnel.ts";
import { TUNNELS_KEY } from "#proto/node-view/keys.ts";
import type { Liveness } from "./liveness.ts";

/** After the public address of a node has changed, its peers find it with its next packet. */
const KEEPALIVE_SECONDS = 2;

export type TunnelMesh = TunnelSettings & {
  readonly self: TunnelPeer;
  readonly others: readonly TunnelPeer[];
  /** Empty if it is this node. */
  readonly relayId: string;
};

/** Undefined in a cluster without tunnels. */
export const tunnelMeshOf = ({ tunnels, tunnelPeers }: View, nodeId: string): TunnelMesh | undefined => {
  const [settings, self] = [tunnels.get(TUNNELS_KEY), tunnelPeers.get(nodeId)];
  const others = [...tunnelPeers.values()].filter((peer) => peer !== self);
  return (
    settings && self && { ...settings, self, others, relayId: others.find(({ isRelay }) => isRelay)?.nodeId ?? "" }
  );
};

/** The nodes with which this one exchanges packets in the tunnel, or would if one of the two became the relay. */
export const partnersOf = ({ self, others }: TunnelMesh): TunnelPeer[] =>
  others.filter((peer) => self.hasTunnel || peer.hasTunnel || (self.publicAddr === "") !== (peer.publicAddr === ""));

/**
 * A node that still has another path leaves it only when all nodes answer. The others need an answer from a public address.
 * @param hasLink whether the link has its key and port, which is all that a node without others can show
 */
export const hasConnected = (
  { self, others }: TunnelMesh,
  answers: (peer: TunnelPeer) => boolean,
  hasLink: boolean,
): boolean => {
  const present = others.filter(({ isLost }) => !isLost);
  const isEnough = self.vtep === self.address && present.some((peer) => peer.publicAddr !== "" && answers(peer));
  const isComplete = present.length === 0 ? hasLink : present.every(answers);
  return self.hasTunnel && (self.hasConnected || isEnough || isComplete);
};

/** The leader may have failed with its relay. So all nodes that miss it choose the same substitute, until the leader names another one. */
export const workingRelay = (
  { self, others }: TunnelMesh,
  liveness: Pick<Liveness, "answers" | "isSilent">,
): string => {
  const appointed = others.find(({ isRelay }) => isRelay)?.nodeId ?? "";
  if (self.publicAddr !== "" || !liveness.isSilent(appointed)) return appointed;
  const substitutes = others.filter(({ publicAddr, nodeId }) => publicAddr !== "" && liveness.answers(nodeId));
  return substitutes.map(({ nodeId }) => nodeId).sort()[0] ?? appointed;
};

const plainVtepOf = ({ vtep, address }: TunnelPeer): string[] =>
  vtep !== "" && vtep !== address && familyOf(vtep) === familyOf(address) ? [vtep] : [];

/** The relay gets the whole subnet. The longer prefixes of direct peers take precedence. */
const peersOf = ({ self, others, subnet, relayId }: TunnelMesh): WireGuardPeer[] => {
  // A lost node may have left its address to another one, and a prefix can belong to only one peer.
  const lostFirst = others.toSorted((a, b) => Number(b.isLost) - Number(a.isLost));
  const owners = new Map(lostFirst.map((peer) => [peer.vtep, peer]));
  const outer = (peer: TunnelPeer): string[] =>
    owners.get(peer.vtep) === peer ? plainVtepOf(peer).map(hostPrefix) : [];
  const relayed = [subnet, ...others.filter((peer) => needsRelay(self, peer)).flatMap(outer)];
  return others
    .filter((peer) => peer.publicKey !== "" && !needsRelay(self, peer))
    .map((peer) => {
      const host = dialledAddress(self, peer);
      const isOwnRelay = peer.nodeId === relayId && self.publicAddr === "";
      return {
        publicKey: peer.publicKey,
        endpoint: host && withPort(host, peer.port),
        allowedIps: [hostPrefix(peer.address), ...outer(peer), ...(isOwnRelay ? relayed : [])],
        keepaliveSeconds: dialledAddress(peer, self) === "" ? KEEPALIVE_SECONDS : 0,
      };
    });
};

type Vteps = { readonly vtep: string; readonly ownVtep: string };

/** @param plain the node's addresses without a tunnel */
export const dataPathIn = (mesh: TunnelMesh, plain: Vteps, key: WireGuardKey): Vteps & { tunnel: HostTunnel } => {
  const { self, others, subnet, mtu } = mesh;
  const { address, port } = self;
  const { vtep, ownVtep } = self.vtep === address ? { vtep: address, ownVtep: address } : plain;
  const tunnel = {
    key,
    port,
    address,
    subnet,
    mtuBytes: mtu,
    // A handshake with a key that the others don't know yet would be repeated only after 5 s.
    peers: self.publicKey === key.publicKey ? peersOf(mesh) : [],
    plainVteps: others.flatMap(plainVtepOf),
    mayRelay: self.publicAddr !== "",
    outerAddress: plain.ownVtep,
    ...(vtep !== ownVtep && { publicVtep: vtep }),
  };
  return { vtep, ownVtep, tunnel };
};
