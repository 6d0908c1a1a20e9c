// How other nodes reach a node: the part of its record about NAT, sites and tunnels.
import { hostPrefix } from "#net/model/cidr.ts";
import type { Node } from "#proto/gen/types.ts";
import { isExposed, tunnelPeerOf } from "#specs/network/tunnels.ts";

const obstacleOf = ({ tunnel, description }: Node): string => {
  const reported = description?.tunnel?.publicKey;
  const isRefused = reported && tunnel?.publicKey === "";
  const remedy = "Delete the file tunnel-key in the data folder of its agent, and restart the agent";
  return description?.capabilities.wireguard || (isRefused ? `it has the key of another node. ${remedy}` : "");
};

/** A source that differs for another reason, such as a proxy in a private network, harms nothing. */
const translationOf = ({ status, description, tunnel }: Node) => {
  const { addr = "", sourceAddr } = status ?? {};
  if (sourceAddr === undefined || tunnel?.carriesOverlays || !isExposed(sourceAddr) || description?.addressMissing)
    return undefined;
  const isForwarded = !description?.addresses.includes(hostPrefix(addr));
  return isForwarded || !isExposed(addr) ? { source: sourceAddr, isForwarded } : undefined;
};

export const nodeNetworkOf = (node: Node) => {
  const [peer, translation] = [tunnelPeerOf(node), translationOf(node)];
  const silentNodes = node.description?.tunnel?.silentNodes ?? [];
  return {
    ...(node.spec?.site && { site: node.spec.site }),
    /** Set while the cluster has tunnels. */
    ...(peer && { tunnel: { ...peer, silentNodes, obstacle: obstacleOf(node) } }),
    /** Set if it has no tunnel, and connects from another public address than it advertises. */
    ...(translation && { translation }),
    /** Its overlays use a public address without a tunnel. */
    ...(!node.tunnel?.carriesOverlays && isExposed(node.status?.addr ?? "") && { isExposed: true }),
  };
};
