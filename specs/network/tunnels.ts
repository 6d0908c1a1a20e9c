// The settings of tunnels, and what a host needs for one. Pure.

import { withPort } from "#base/text/host-port.ts";
import { blockOf, formatBlock, overlap, readBlock } from "#net/ipam/prefix.ts";
import { SPECIAL } from "#net/ipam/special-use.ts";
import { familyOf, hostPrefix } from "#net/model/cidr.ts";
import { tunnelPort } from "#net/model/encryption.ts";
import { isPrivate } from "#net/model/private-addresses.ts";
import type { TunnelPeer, TunnelSettings } from "#proto/gen/tunnel.ts";
import { type Cluster, type ClusterSpec, type Node, NodeDescription, PortProtocol } from "#proto/gen/types.ts";
import { isLost, isManager } from "#proto/model/node.ts";
import { advertisedAddress, dataPathAddress, isBehindNat, needsRelay } from "#proto/model/tunnel.ts";
import type { Issues } from "#specs/issues.ts";
import { RESERVED } from "./address-pools.ts";
import { isInWideRoute } from "./route-conflicts.ts";

/** By the family of the nodes' addresses. 198.18.0.0/15 is not routed on the internet (RFC 2544). */
export const TUNNEL_SUBNETS = { 4: "198.18.192.0/18", 6: "fd74:7377:6172:70::/64" } as const;
/** The least leaves overlays the 1,280 bytes that IPv6 needs. */
export const TUNNEL_MTU = { least: 1_330, leastWithIpv6: 1_350, usual: 1_420, most: 9_000 } as const;
/** By the family of the outer packets: IP 20 or 40, UDP 8 and WireGuard 32 bytes. */
const WIREGUARD_OVERHEAD_BYTES = { 4: 60, 6: 80 } as const;
const LEAST_ADDRESSES = 256n;
/** A kernel with this capability can load the filters of tunnels too. */
const TC_FILTERS = "dns-filter";

export const tunnelSubnetOf = (spec: ClusterSpec | undefined, nodeAddress: string): string =>
  spec?.tunnelSubnet || TUNNEL_SUBNETS[familyOf(nodeAddress)];

/** The subnet that networks must leave free. A cluster of one node keeps it for the tunnels that the second node brings. */
export const reservedTunnelSubnet = (cluster: Cluster | undefined, [manager]: readonly Node[]): string | undefined => {
  if (cluster?.tunnels) return cluster.tunnels.subnet;
  return cluster?.spec?.tunnel && manager ? tunnelSubnetOf(cluster.spec, advertisedAddress(manager)) : undefined;
};

/** A new cluster has tunnels unless its network is trusted. */
export const withDefaultTunnels = (spec: ClusterSpec): ClusterSpec => ({
  ...spec,
  tunnel: spec.tunnel === false ? undefined : true,
});

export const tunnelPortOf = (spec: ClusterSpec | undefined): number => tunnelPort(spec?.dataPathPort || 4789);

/**
 * The MTU that the links of all nodes allow. Nodes that are down count too, so that it stays while they are away.
 * It never exceeds the usual one, because the paths between links with jumbo frames may carry less.
 */
export const fittingTunnelMtu = (subnet: string, nodes: readonly Node[]): number => {
  const members = nodes.filter(({ status }) => !status?.left);
  const hasIpv6 = [subnet, ...members.map(publicAddressOf)].some((address) => address.includes(":"));
  const overhead = WIREGUARD_OVERHEAD_BYTES[hasIpv6 ? 6 : 4];
  const fitting = members.flatMap(({ tunnel }) => (tunnel?.underlayMtu ? tunnel.underlayMtu - overhead : []));
  return Math.max(Math.min(TUNNEL_MTU.usual, ...fitting), TUNNEL_MTU.least);
};

export const tunnelSettingsOf = ({ tunnels, spec }: Cluster): TunnelSettings | undefined =>
  tunnels && {
    subnet: tunnels.subnet,
    mtu: Math.max(
      spec?.tunnelMtu || tunnels.mtu || TUNNEL_MTU.usual,
      familyOf(tunnels.subnet) === 6 ? TUNNEL_MTU.leastWithIpv6 : 0,
    ),
  };

export const checkTunnelSettings = (issues: Issues, { tunnelSubnet, tunnelMtu }: ClusterSpec): void => {
  const { least, most } = TUNNEL_MTU;
  const isMtu = !tunnelMtu || (tunnelMtu >= least && tunnelMtu <= most);
  issues.check(isMtu, "tunnelMtu", `${tunnelMtu} is out of range`, `Use ${least} to ${most}`);
  if (!tunnelSubnet) return;
  const block = readBlock(tunnelSubnet);
  const remedy = `Use an unused subnet of at least ${LEAST_ADDRESSES} addresses, such as ${TUNNEL_SUBNETS[4]}`;
  const isSubnet = block && formatBlock(block) === tunnelSubnet && block.last - block.first + 1n >= LEAST_ADDRESSES;
  issues.check(isSubnet === true, "tunnelSubnet", `${JSON.stringify(tunnelSubnet)} is not such a subnet`, remedy);
  const reserved = ["240.0.0.0/4", ...SPECIAL.map(([prefix]) => prefix), ...RESERVED.map(({ prefix }) => prefix)];
  const taken = block && reserved.find((prefix) => overlap(blockOf(prefix), block));
  issues.check(taken === undefined, "tunnelSubnet", `${tunnelSubnet} overlaps the reserved ${taken}`, remedy);
};

export const OTHER_SUBNET = "Choose another one with --tunnel-subnet of `tsctl cluster init` or `cluster update`";

/** Managers accept only small requests from hosts that are no nodes yet. */
const MOST_FACTS = 50;

/** The part of a host's description that decides about its tunnel. */
export const tunnelFactsOf = ({ capabilities, hostPorts, routes, addresses }: NodeDescription): NodeDescription =>
  NodeDescription.fromPartial({
    capabilities: { wireguard: capabilities.wireguard, [TC_FILTERS]: capabilities[TC_FILTERS] },
    hostPorts: hostPorts.filter(({ protocol }) => protocol === PortProtocol.UDP).slice(0, MOST_FACTS),
    routes: routes.slice(0, MOST_FACTS),
    addresses: addresses.slice(0, MOST_FACTS),
  });

/** Why a host can't get a WireGuard link, with the remedy. Empty if it can. */
export const tunnelObstacle = (
  host: NodeDescription | undefined,
  addr: string,
  subnet: string,
  port: number,
): string => {
  const missing = host?.capabilities.wireguard ?? "its version has no tunnels. Upgrade tswarm there";
  if (host === undefined || missing !== "") return missing;
  if (host.capabilities[TC_FILTERS])
    return `it can't load tc filters with eBPF (${host.capabilities[TC_FILTERS]}). Use Linux 5.7 or later with the module cls_bpf`;
  if (familyOf(addr) !== familyOf(subnet))
    return `it advertises ${addr}, but the tunnels have the subnet ${subnet}. Use IPv${familyOf(subnet)} for both`;
  const user = host.hostPorts.find((used) => used.protocol === PortProtocol.UDP && used.port === port);
  if (user !== undefined) return `UDP port ${port} is taken by ${user.owner || "another program"}. Free that port`;
  const block = blockOf(subnet);
  const hidden = [...host.routes, ...host.addresses].find((prefix) => {
    const other = readBlock(prefix);
    return other !== undefined && other.length > 0 && overlap(other, block) && !isInWideRoute(other, block);
  });
  return hidden ? `its network ${hidden} overlaps the subnet of the tunnels, ${subnet}. ${OTHER_SUBNET}` : "";
};

/** Where all nodes can dial this one. Empty if there is no such address. All nodes reach the managers, even at private addresses. */
export const publicAddressOf = (node: Node): string => {
  const own = advertisedAddress(node);
  const isOpen = own !== "" && !isBehindNat(node) && (isManager(node) || !isPrivate(own));
  return node.spec?.publicAddr || (isOpen ? own : "");
};

const isInPrivateNetwork = (node: Node): boolean => !isBehindNat(node) && isPrivate(advertisedAddress(node));

/** Undefined for a node without a WireGuard link. */
export const tunnelPeerOf = (node: Node | undefined): TunnelPeer | undefined => {
  if (node?.tunnel === undefined || node.status?.left) return undefined;
  const { address, publicKey, hasConnected, isRelay, port } = node.tunnel;
  return {
    nodeId: node.id,
    address,
    publicKey,
    vtep: dataPathAddress(node),
    lan: node.spec?.site ?? "",
    isPrivate: isInPrivateNetwork(node),
    lanAddr: advertisedAddress(node),
    publicAddr: publicAddressOf(node),
    hasTunnel: node.spec?.tunnel === true,
    hasConnected,
    isRelay,
    port,
    isLost: isLost(node),
  };
};

/** Whether the overlays of a node with this address, and without a tunnel, cross the internet. */
export const isExposed = (address: string): boolean => address !== "" && !isPrivate(address);

/** A node that connects over the internet, and so can't reach a manager at this address. */
export const cutOffFrom = (address: string, nodes: readonly Node[]): Node | undefined =>
  isExposed(address) ? undefined : nodes.find((node) => isBehindNat(node) && isExposed(node.status?.sourceAddr ?? ""));

/** Undefined if the node's source differs from `addr` for a harmless reason, such as a proxy in a private network. */
export const harmfulTranslation = (
  { status, description }: Node,
  addr: string,
): { source: string; isForwarded: boolean } | undefined => {
  const source = status?.sourceAddr ?? "";
  if (!isExposed(source) || description?.addressMissing) return undefined;
  const isForwarded = !description?.addresses.includes(hostPrefix(addr));
  return isForwarded || !isExposed(addr) ? { source, isForwarded } : undefined;
};

/** The node through which two others exchange packets. Undefined if they need none, or there is none. */
export const relayBetween = (
  nodes: readonly Node[],
  one: Node | undefined,
  other: Node | undefined,
): Node | undefined => {
  const [near, far] = [tunnelPeerOf(one), tunnelPeerOf(other)];
  return near && far && needsRelay(near, far) ? nodes.find(({ tunnel }) => tunnel?.isRelay) : undefined;
};

/** @param addr the "host:port" that the manager advertises */
export const publicManagerAddress = (manager: Node | undefined, addr: string): string =>
  manager?.spec?.publicAddr ? withPort(manager.spec.publicAddr, Number(addr.split(":").at(-1))) : addr;

/** The address at which a node connects to a manager. */
export const managerAddressFor = (node: Node | undefined, manager: Node | undefined, addr: string): string => {
  if (!node?.spec?.tunnel || isManager(node) || manager === undefined) return addr;
  const isSameSite = Boolean(node.spec.site) && node.spec.site === manager.spec?.site;
  return isInPrivateNetwork(node) || isSameSite ? addr : publicManagerAddress(manager, addr);
};
