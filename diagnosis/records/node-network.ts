// How other nodes reach a node: the part of its record about NAT, sites and tunnels.
import type { Node } from "#proto/gen/types.ts";
import { sshDestination } from "#proto/model/ssh-label.ts";
import { harmfulTranslation, isExposed, tunnelPeerOf } from "#specs/network/tunnels.ts";

const obstacleOf = ({ tunnel, description }: Node): string => {
  const reported = description?.tunnel?.publicKey;
  const isRefused = reported && tunnel?.publicKey === "";
  const remedy = "Delete the file tunnel-key in the data folder of its agent, and restart the agent";
  return description?.capabilities.wireguard || (isRefused ? `it has the key of another node. ${remedy}` : "");
};

export const nodeNetworkOf = (node: Node) => {
  const peer = tunnelPeerOf(node);
  const translation = !node.tunnel?.carriesOverlays && harmfulTranslation(node, node.status?.addr ?? "");
  const isPlain = !node.tunnel?.carriesOverlays && isExposed(node.status?.addr ?? "");
  const ssh = sshDestination(node);
  const silentNodes = node.description?.tunnel?.silentNodes ?? [];
  return {
    ...(node.spec?.site && { site: node.spec.site }),
    /** The destination for `ssh`, if its label has one. */
    ...(ssh && { ssh }),
    /** Set while the cluster has tunnels. */
    ...(peer && { tunnel: { ...peer, silentNodes, obstacle: obstacleOf(node) } }),
    /** Set if it has no tunnel, and connects from another public address than it advertises. */
    ...(translation && { translation }),
    /** Its overlays use a public address without a tunnel. */
    ...(isPlain && { isExposed: true }),
    /** It should get a tunnel, but can't yet. */
    ...((isPlain || translation) && node.description?.capabilities.wireguard !== "" && { lacksWireGuard: true }),
  };
};
