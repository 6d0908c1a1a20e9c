import { Rtnl } from "#net/kernel/rtnl.ts";
import { unlessErrno } from "#net/kernel/unless-errno.ts";
import { splitPrefix } from "#net/model/cidr.ts";

/** Further peers are rarely behind another link. */
const MOST_PEERS = 64;

/**
 * The smallest MTU of the link with the host's address, and of those that lead to its peers, in bytes. It ignores what the kernel
 * has learned from ICMP errors, because one such packet would change the MTU of all nodes.
 * @return undefined while the host lacks its address
 */
export const readUnderlayMtu = (
  netnsPath: string | null,
  own: string,
  peers: readonly string[],
): number | undefined => {
  using rtnl = Rtnl.open(netnsPath);
  const ownLink = rtnl.addrDump().find(({ cidr }) => splitPrefix(cidr).address === own)?.linkIndex;
  if (ownLink === undefined) return undefined;
  const toPeers = peers.slice(0, MOST_PEERS).flatMap((peer) => unlessErrno(() => rtnl.routeGet(peer))?.linkIndex ?? []);
  const mtus = [...new Set([ownLink, ...toPeers])].flatMap((index) => rtnl.linkGet(index)?.mtu ?? []);
  return mtus.length > 0 ? Math.min(...mtus) : undefined;
};
