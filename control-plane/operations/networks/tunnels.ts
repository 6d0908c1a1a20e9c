// Gives nodes their WireGuard links, and chooses the relay (docs/design/tunnels.md).

import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { existingCluster } from "#control-plane/operations/references.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { blockOf, formatAddress, overlap, usable } from "#net/ipam/prefix.ts";
import { hostPrefix, isLoopback } from "#net/model/cidr.ts";
import { NodeTunnel, type Tunnels } from "#proto/gen/tunnel.ts";
import {
  type Cluster,
  type ClusterSpec,
  type Node,
  type NodeDescription,
  NodeState,
  PortProtocol,
  type Service,
} from "#proto/gen/types.ts";
import { isDrained, isGone, isManager, isReady, stateOf } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { isAttached } from "#proto/model/task.ts";
import { advertisedAddress, isBehindNat } from "#proto/model/tunnel.ts";
import {
  cutOffFrom,
  fittingTunnelMtu,
  harmfulTranslation,
  isExposed,
  OTHER_SUBNET,
  publicAddressOf,
  tunnelObstacle,
  tunnelPortOf,
  tunnelSubnetOf,
} from "#specs/network/tunnels.ts";

/** The address from which a host connects, if NAT has put it there. */
export const translatedSource = (
  source: string,
  addr: string,
  host: NodeDescription | undefined,
): string | undefined => {
  if (source === "" || source === addr || isLoopback(source) || !host?.addresses.length) return undefined;
  return host.addresses.includes(hostPrefix(source)) ? undefined : source;
};

const isNew = (node: Node): boolean => stateOf(node) === NodeState.NODE_STATE_UNKNOWN;

/** A node that is alone has nobody to talk to, so its tunnel begins with the second node. */
const needsLinks = (nodes: readonly Node[]): boolean => nodes.length > 1 && nodes.some(({ spec }) => spec?.tunnel);

/** A node stays behind NAT while it keeps its address, because a leader in its own LAN sees no translation. */
export const advertising = (node: Node, addr: string): Node => {
  const { tunnel, status, spec } = node;
  if (tunnel === undefined) return { ...node, status: { ...status!, addr } };
  const hasNoPath = isNew(node) || isBehindNat(node) || harmfulTranslation(node, addr) !== undefined;
  const isTranslated = (status?.sourceAddr !== undefined && hasNoPath) || tunnel.lanAddr === addr;
  const isHidden = spec?.tunnel && !isManager(node) && isTranslated;
  return {
    ...node,
    status: { ...status!, addr: isHidden ? tunnel.address : addr },
    tunnel: { ...tunnel, lanAddr: isHidden ? addr : "" },
  };
};

const subnetOf = (tx: ReadTx): string => {
  const { tunnels, spec } = existingCluster(tx);
  return tunnels?.subnet ?? tunnelSubnetOf(spec, advertisedAddress(tx.managers()[0]));
};

/** Throws `conflict` if this host can't get a WireGuard link. */
export const checkTunnelHost = (tx: ReadTx, who: string, host: NodeDescription | undefined, addr: string): void => {
  const obstacle = tunnelObstacle(host, addr, subnetOf(tx), tunnelPortOf(tx.cluster()?.spec));
  if (obstacle !== "")
    throw fieldError("conflict", "tunnel", `${who} needs WireGuard, but ${obstacle}`, "Then try again");
};

/** Throws `conflict` if the cluster can't get its first tunnel. */
export const checkFirstTunnel = (tx: ReadTx): void => {
  const { tunnels, spec } = existingCluster(tx);
  if (tunnels !== undefined) return;
  const [subnet, port] = [subnetOf(tx), tunnelPortOf(spec)];
  for (const network of tx.all("network")) {
    if (!network.subnets.some((other) => overlap(blockOf(other.subnet), blockOf(subnet)))) continue;
    const problem = `the subnet of the tunnels, ${subnet}, overlaps the network ${objectName(network)}`;
    throw fieldError("conflict", "tunnel", problem, OTHER_SUBNET);
  }
  const publishes = ({ ports }: Pick<Service, "ports">): boolean =>
    ports.some(({ protocol, published }) => protocol === PortProtocol.UDP && published === port);
  const service = [...tx.all("service")].find(publishes);
  const user = service ? objectName(service) : [...tx.all("task")].filter(isAttached).find(publishes)?.name;
  if (user)
    throw fieldError("conflict", "tunnel", `its UDP port ${port} is published by ${user}`, "Publish another port");
  for (const node of tx.all("node"))
    if (isReady(node)) checkTunnelHost(tx, `node ${nodeName(node)}`, node.description, advertisedAddress(node));
};

/** Throws `conflict` if nodes that reach the managers over the internet would get one with a private address. */
export const checkNewManager = (tx: ReadTx, name: string, address: string): void => {
  const far = tx.cluster()?.tunnels && cutOffFrom(address, [...tx.all("node")]);
  if (far === undefined) return;
  const remedy = `While it is a worker, run \`tsctl node update --public-addr ADDRESS ${name}\`, and then promote it`;
  throw fieldError(
    "conflict",
    "role",
    `${nodeName(far)} can't reach a manager at the private address ${address}`,
    remedy,
  );
};

/** Throws `conflict` if a host that joins from the internet would be told only private addresses of managers. */
export const checkPublicManager = (tx: ReadTx, source: string): void => {
  const managers = tx.managers();
  if (!isExposed(source) || managers.some((node) => node.spec?.publicAddr || isExposed(advertisedAddress(node))))
    return;
  throw fieldError(
    "conflict",
    "tunnel",
    `this host connects from ${source}, but the managers advertise only private addresses`,
    `Say where it reaches them, and try again: tsctl node update --public-addr ADDRESS ${nodeName(managers[0]!)}`,
  );
};

/** Throws `conflict` if the node's new spec would cut it off. */
export const checkTunnelChange = (tx: ReadTx, before: Node, after: Node): void => {
  const name = nodeName(before);
  if (isBehindNat(before) && isManager(after))
    throw fieldError(
      "conflict",
      "role",
      `${name} is behind NAT, and all nodes must reach a manager`,
      "Promote another node",
    );
  if (isBehindNat(before) && !after.spec?.tunnel)
    throw fieldError("conflict", "tunnel", `${name} is behind NAT, so only a tunnel reaches it`, "Keep its tunnel");
  if (isManager(after) && !isManager(before)) checkNewManager(tx, name, publicAddressOf(after));
  if (after.spec?.tunnel && needsLinks([...tx.all("node")].map((node) => (node.id === after.id ? after : node))))
    checkFirstTunnel(tx);
};

/** Throws `conflict` if a host joins a site whose nodes are behind another router, because it would dial them in its own LAN. */
export const checkSiteOfNewHost = (tx: ReadTx, site: string, source: string): void => {
  const members = [...tx.all("node")].filter((node) => node.spec?.site === site && isReady(node) && isBehindNat(node));
  const [other] = members;
  if (other === undefined || members.some(({ status }) => (status?.sourceAddr ?? source) === source)) return;
  throw fieldError(
    "conflict",
    "site",
    `${nodeName(other)} in site ${site} connects from ${other.status!.sourceAddr}, and this host from ${source}`,
    "Give each LAN its own site. If they do share one, join without a site, and then run `tsctl node update --site`",
  );
};

/** Clients that don't know these settings leave them as they are. */
export const withTunnelSettings = ({ spec: before, tunnels }: Cluster, spec: ClusterSpec): ClusterSpec => {
  const { tunnel = before?.tunnel, tunnelSubnet = before?.tunnelSubnet, tunnelMtu = before?.tunnelMtu } = spec;
  if (tunnels && tunnelSubnetOf({ ...spec, tunnelSubnet }, tunnels.subnet) !== tunnels.subnet)
    throw fieldError("conflict", "tunnelSubnet", `nodes use ${tunnels.subnet}`, "Change it while no node has a tunnel");
  return {
    ...spec,
    tunnel: tunnel || undefined,
    tunnelSubnet: tunnelSubnet || undefined,
    tunnelMtu: tunnelMtu || undefined,
  };
};

/** The relay is the reachable node that the fewest of its users miss. Among equals the present one stays, unless it is drained. */
const chooseRelay = (nodes: readonly Node[]): string | undefined => {
  const presentId = nodes.find(({ tunnel }) => tunnel?.isRelay)?.id;
  const users = nodes.filter((node) => isReady(node) && publicAddressOf(node) === "");
  const missed = users.flatMap(({ description }) => [...new Set(description?.tunnel?.silentNodes)]);
  const complaints = Map.groupBy(missed, (id) => id);
  const candidates = nodes.filter(
    (node) =>
      node.tunnel?.publicKey && publicAddressOf(node) && (node.id === presentId ? !isGone(node) : isReady(node)),
  );
  const count = ({ id }: Node): number => complaints.get(id)?.length ?? 0;
  const ranked = candidates.toSorted(
    (a, b) =>
      count(a) - count(b) ||
      Number(isDrained(a)) - Number(isDrained(b)) ||
      Number(b.id === presentId) - Number(a.id === presentId) ||
      Number(isManager(a)) - Number(isManager(b)) ||
      (a.id < b.id ? -1 : 1),
  );
  return ranked[0]?.id ?? presentId;
};

/** Goes round the subnet, so that the address of a removed node rests for long. */
const allocate = (tunnels: Tunnels, used: Set<string | undefined>): string => {
  const block = blockOf(tunnels.subnet);
  const { first, last } = usable(block);
  const size = Math.min(Number(last - first + 1n), 2 ** 16);
  for (let tries = 0; tries < size; tries++) {
    tunnels.lastIndex = (tunnels.lastIndex % size) + 1;
    const address = formatAddress(block.family, first + BigInt(tunnels.lastIndex - 1));
    if (used.has(address)) continue;
    used.add(address);
    return address;
  }
  throw fieldError(
    "conflict",
    "tunnel",
    `the subnet ${tunnels.subnet} is full`,
    "Remove former nodes with `tsctl node rm`",
  );
};

/** A member keeps its former path until the tunnel works. A new node, or one behind NAT, has no such path. */
const progressOf = (node: Node): Pick<NodeTunnel, "carriesOverlays" | "hasConnected"> => {
  if (!node.spec?.tunnel) return { carriesOverlays: false, hasConnected: false };
  const hasConnected = node.tunnel!.hasConnected || node.description?.tunnel?.hasConnected === true;
  const hasNoOther = isNew(node) || isBehindNat(node);
  return { hasConnected, carriesOverlays: node.tunnel!.carriesOverlays || hasConnected || hasNoOther };
};

type LinkedNode = Node & { tunnel: NodeTunnel };

/** Returns a function that gives a node the link that its spec and its report call for. It may advance `tunnels.lastIndex`. */
const linker = (cluster: Cluster, tunnels: Tunnels, nodes: readonly Node[]): ((node: Node) => LinkedNode) => {
  const addresses = new Set(nodes.map(({ tunnel }) => tunnel?.address));
  const keys = new Set(nodes.map(({ tunnel }) => tunnel?.publicKey));
  return (node) => {
    const link =
      node.tunnel ??
      NodeTunnel.fromPartial({ address: allocate(tunnels, addresses), port: tunnelPortOf(cluster.spec) });
    const reported = node.description?.tunnel?.publicKey;
    // A node that reports the key of another one would take over its place on all links.
    const publicKey = reported && !keys.has(reported) ? reported : link.publicKey;
    keys.add(publicKey);
    const underlayMtu = node.description?.tunnel?.underlayMtu ?? link.underlayMtu;
    const placed = advertising({ ...node, tunnel: { ...link, publicKey, underlayMtu } }, advertisedAddress(node));
    return { ...placed, tunnel: { ...placed.tunnel!, ...progressOf(placed) } };
  };
};

/** Makes the links, their MTU and the relay follow the nodes' specs and reports. Writes only what changes. */
export const settleTunnels = (tx: Tx): void => {
  const cluster = tx.cluster();
  if (cluster === undefined) return;
  const nodes = [...tx.all("node")];
  if (!needsLinks(nodes)) {
    for (const node of nodes) if (node.tunnel) tx.put("node", { ...node, tunnel: undefined });
    if (cluster.tunnels) tx.put("cluster", { ...cluster, tunnels: undefined });
    return;
  }
  const tunnels: Tunnels = { lastIndex: 0, ...cluster.tunnels, subnet: subnetOf(tx) };
  const settled = nodes.map(linker(cluster, tunnels, nodes));
  const relayId = chooseRelay(settled);
  for (const [i, node] of settled.entries()) {
    node.tunnel.isRelay = node.id === relayId;
    if (!sameData(node, nodes[i])) tx.put("node", node);
  }
  tunnels.mtu = fittingTunnelMtu(tunnels.subnet, settled);
  if (!sameData(tunnels, cluster.tunnels)) tx.put("cluster", { ...cluster, tunnels });
};

/** Gives a node that joins its link. Once the cluster has tunnels, that changes no other node. */
export const linkNewNode = (tx: Tx, node: Node): void => {
  const cluster = tx.cluster();
  if (cluster?.tunnels === undefined) return void settleTunnels(tx);
  const tunnels = { ...cluster.tunnels };
  tx.put("node", linker(cluster, tunnels, [...tx.all("node")])(node));
  tx.put("cluster", { ...cluster, tunnels });
};
