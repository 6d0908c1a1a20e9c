// Questions about the tunnels between nodes (docs/design/tunnels.md).
import type { TunnelPeer } from "#proto/gen/tunnel.ts";
import type { Node } from "#proto/gen/types.ts";

/** Only known of nodes with a tunnel. */
export const isBehindNat = (node: Node | undefined): boolean => Boolean(node?.tunnel?.lanAddr);

export const advertisedAddress = (node: Node | undefined): string =>
  node?.tunnel?.lanAddr || (node?.status?.addr ?? "");

/** The address at which a node receives VXLAN. */
export const dataPathAddress = (node: Node | undefined): string =>
  node?.tunnel?.carriesOverlays ? node.tunnel.address : (node?.status?.addr ?? "");

export const hasNodeAddress = (node: Node, address: string | undefined): boolean =>
  address !== undefined && (node.status?.addr === address || node.tunnel?.address === address);

export const usesTunnel = (one: Node | undefined, other: Node | undefined): boolean =>
  Boolean(one?.tunnel?.carriesOverlays || other?.tunnel?.carriesOverlays);

/** The address of `to` that programs on `from` reach on the same way as overlays do. */
export const addressBetween = (from: Node | undefined, to: Node | undefined): string =>
  (usesTunnel(from, to) && to?.tunnel?.address) || (to?.status?.addr ?? "");

/** Its containers would reach no other node. */
export const awaitsTunnel = ({ tunnel }: Node): boolean => tunnel?.carriesOverlays === true && !tunnel.hasConnected;

/** Unless both have a site, private addresses are taken to be on one network, as without tunnels. */
const sharesLan = (one: TunnelPeer, other: TunnelPeer): boolean =>
  one.lan && other.lan ? one.lan === other.lan : one.isPrivate && other.isPrivate;

/** Empty if `from` has to wait until `to` dials. */
export const dialledAddress = (from: TunnelPeer, to: TunnelPeer): string =>
  sharesLan(from, to) ? to.lanAddr : to.publicAddr;

export const needsRelay = (one: TunnelPeer, other: TunnelPeer): boolean =>
  dialledAddress(one, other) === "" && dialledAddress(other, one) === "";
