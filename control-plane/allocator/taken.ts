// Prefixes that the subnet of a new network must not overlap, with their owners.

import { withoutLength } from "#control-plane/state/keys.ts";
import { countsForCluster } from "#control-plane/state/reports/counts-for-cluster.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Block, blockOf, formatBlock, overlap, readBlock } from "#net/ipam/prefix.ts";
import type { Node, Subnet } from "#proto/gen/types.ts";
import { isManager } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { RESERVED, type UsedPrefix } from "#specs/network/address-pools.ts";
import { isInWideRoute } from "#specs/network/route-conflicts.ts";
import { reservedTunnelSubnet } from "#specs/network/tunnels.ts";

export type Taken = UsedPrefix & { readonly isNetwork: boolean };
/** A prefix that these nodes use for themselves. */
type OnNodes = Taken & { readonly nodes: readonly Node[] };

const OWN: readonly Taken[] = RESERVED.map((reserved) => ({ ...reserved, isNetwork: false }));

/**
 * Prefixes that a network can't use: the subnets of the cluster's networks and of those that belong to the same node,
 * and the prefixes of tswarm itself.
 * @param node the node to which the network belongs; empty if it belongs to the cluster
 */
export const takenPrefixes = (tx: ReadTx, node: string): Taken[] => {
  const taken = [...OWN];
  const prefix = reservedTunnelSubnet(tx.cluster(), tx.managers());
  if (prefix) taken.push({ block: blockOf(prefix), prefix, owner: "the tunnels between nodes", isNetwork: false });
  for (const network of tx.all("network")) {
    const owner = network.spec?.node ?? "";
    if (owner !== "" && owner !== node) continue;
    for (const { subnet } of network.subnets)
      taken.push({ block: blockOf(subnet), prefix: subnet, owner: `network ${objectName(network)}`, isNetwork: true });
  }
  return taken;
};

/** The nodes that have a network: one, or all if `node` is empty. */
const nodesWith = (tx: ReadTx, node: string): Node[] =>
  [...tx.all("node")].filter(({ id }) => node === "" || id === node);

const routeOwner = (node: Node): string => `a route of node ${nodeName(node)}`;

/** The prefixes of the routes that nodes report, and of networks that belong to one node. */
const usedByNodes = (tx: ReadTx, having: readonly Node[]): OnNodes[] => {
  const used = new Map<string, Taken & { readonly nodes: Node[] }>();
  const add = (block: Block, node: Node, owner: string, isNetwork: boolean): void => {
    const prefix = formatBlock(block);
    const known = used.get(prefix);
    if (known === undefined) used.set(prefix, { block, prefix, owner, isNetwork, nodes: [node] });
    else known.nodes.push(node);
  };
  for (const node of having)
    for (const route of node.description?.routes ?? []) {
      const block = readBlock(route);
      // A default route overlaps everything, so it is ignored.
      if (block !== undefined && block.length > 0) add(block, node, routeOwner(node), false);
    }
  const byId = new Map(having.map((node) => [node.id, node]));
  for (const network of tx.all("network")) {
    const node = byId.get(network.spec?.node ?? "");
    if (node === undefined) continue;
    for (const { subnet } of network.subnets)
      add(blockOf(subnet), node, `network ${objectName(network)} of node ${nodeName(node)}`, true);
  }
  return [...used.values()];
};

/** Names a manager that has the route. The first node with it may be a worker, whose route alone would not count. */
const withManagerAsOwner = (used: OnNodes): Taken => {
  const manager = used.isNetwork ? undefined : used.nodes.find(isManager);
  return manager === undefined ? used : { ...used, owner: routeOwner(manager) };
};

/**
 * Prefixes of nodes that a subnet from the pools should avoid. If `all` leave no subnet, only the `decisive` ones count, which
 * managers or most nodes have. So a single worker can't exhaust the pools.
 */
export const avoidedPrefixes = (tx: ReadTx, node: string): Record<"all" | "decisive", readonly Taken[]> => {
  const having = nodesWith(tx, node);
  const all = usedByNodes(tx, having);
  const isDecisive = countsForCluster(having);
  const decisive = all.filter(({ nodes }) => isDecisive(nodes));
  return { all, decisive: decisive.map(withManagerAsOwner) };
};

/** The routes that count for the whole cluster. */
export const decisiveRoutes = (tx: ReadTx): Taken[] =>
  avoidedPrefixes(tx, "").decisive.filter(({ isNetwork }) => !isNetwork);

/** Whether the prefix is a wide route around `part`, which users may choose nevertheless. */
export const isWideRouteAround = ({ block, isNetwork }: Taken, part: Block): boolean =>
  !isNetwork && isInWideRoute(block, part);

/**
 * The addresses of nodes, which a subnet inside a wide route must not hide.
 * @param gateway that of the new network. A node may still report it for the bridge of a network that was just removed
 */
export const nodeAddresses = (tx: ReadTx, node: string, gateway = ""): Taken[] =>
  [...tx.all("node")].flatMap((other) => {
    const reported = node === "" || other.id === node ? (other.description?.addresses ?? []) : [];
    const addresses = reported.map(withoutLength).filter((address) => address !== gateway);
    return [other.status?.addr ?? "", ...addresses].flatMap((address) => {
      const block = readBlock(`${address}/${address.includes(":") ? 128 : 32}`);
      return block ? { block, prefix: address, owner: `node ${nodeName(other)}`, isNetwork: false } : [];
    });
  });

/**
 * A prefix of nodes because of which this subnet can't be used in the cluster. If only a few workers have an overlapping
 * one, the subnet is allowed, and these workers can reach only one of the two. A part of a wide route is allowed too, as in
 * Docker, unless a node has an address there.
 */
export const findOnNodes = (tx: ReadTx, node: string, { subnet, gateway }: Subnet): Taken | undefined => {
  const block = blockOf(subnet);
  const having = nodesWith(tx, node);
  const isDecisive = countsForCluster(having);
  const overlapping = usedByNodes(tx, having).filter((used) => overlap(used.block, block));
  if (!isDecisive(overlapping.flatMap(({ nodes }) => nodes))) return undefined;
  const narrow = overlapping.filter((used) => !isWideRouteAround(used, block));
  if (!isDecisive(narrow.flatMap(({ nodes }) => nodes))) return findOverlap(nodeAddresses(tx, node, gateway), block);
  return withManagerAsOwner(narrow.find(({ nodes }) => isDecisive(nodes)) ?? narrow[0]!);
};

export const findOverlap = (taken: readonly Taken[], block: Block): Taken | undefined =>
  taken.find((t) => overlap(t.block, block));
