import { type Block, blockOf, formatBlock, overlap, readBlock, within } from "#net/ipam/prefix.ts";
import { bridgeOptions } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { Network, Node } from "#proto/gen/types.ts";
import { nodeName } from "#proto/model/object-names.ts";

/**
 * A subnet of a network overlaps a route of a node. This happens when the node or its route is newer than the network.
 */
export type RouteConflict = { readonly hostname: string; readonly route: string; readonly subnet: string };

/** Networks on a parent interface share the nodes' own subnets, so overlaps are intended. */
const isOnParent = (network: Network): boolean => driverProperties(network.spec?.driver).needsParent;

/** A node can't recognize a bridge with a user-defined name as ours, so it reports the bridge's own route too. */
const isItsOwn = (network: Network, subnet: string, route: string): boolean =>
  subnet === route && bridgeOptions(network.spec?.options ?? {}).name !== "";

/**
 * Whether `part` is a smaller part of a route that stands for a whole site, such as 10.0.0.0/8 of a cloud or a VPN. Most addresses
 * of such a route are unused, and only the operator knows which.
 */
export const isInWideRoute = (route: Block, part: Block): boolean => {
  const isWide = route.length < (route.family === 4 ? 16 : 48) || formatBlock(route) === "192.168.0.0/16";
  return isWide && part.length > route.length && within(route, part);
};

export const conflictText = ({ hostname, route, subnet }: RouteConflict): string => {
  const effect = isInWideRoute(blockOf(route), blockOf(subnet))
    ? "the network hides other machines that have addresses in this subnet"
    : "it can reach only one of them";
  return `node ${hostname} has its own route to ${route}, which overlaps ${subnet}: ${effect}`;
};

/** The prefixes to which a node has routes of its own. @param networks those that belong to the node */
const prefixesOf = ({ description }: Node, networks: readonly Network[] = []): string[] => {
  const subnets = networks.flatMap((network) => network.subnets.map(({ subnet }) => subnet));
  const blocks = [...(description?.routes ?? []), ...subnets].map(readBlock);
  const valid = blocks.filter((block) => block !== undefined).filter(({ length }) => length > 0);
  return [...new Set(valid.map(formatBlock))];
};

/**
 * All conflicts between the network's subnets and the routes of these nodes.
 * @param networks the cluster's networks, if known
 */
export const routeConflicts = (
  network: Network,
  nodes: Iterable<Node>,
  networks: Iterable<Network> = [],
): RouteConflict[] => {
  if (isOnParent(network)) return [];
  const conflicts: RouteConflict[] = [];
  const owner = network.spec?.node ?? "";
  const others = [...networks].filter(({ id }) => id !== network.id);
  const byNode = Map.groupBy(others, ({ spec }) => spec?.node ?? "");
  for (const node of [...nodes].filter(({ id }) => owner === "" || id === owner))
    for (const route of prefixesOf(node, byNode.get(node.id)))
      for (const { subnet } of network.subnets)
        if (overlap(blockOf(subnet), blockOf(route)) && !isItsOwn(network, subnet, route))
          conflicts.push({ hostname: nodeName(node), route, subnet });
  return conflicts;
};
