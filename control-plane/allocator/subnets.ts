// Allocates subnets and VNIs for networks: those that the user requested, or free ones from the pools.

import { fieldError, TswarmError } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { firstAddress } from "#net/ipam/addresses.ts";
import { freeSubnet, uniqueLocalPool } from "#net/ipam/pools.ts";
import { blockOf, canonicalPrefix } from "#net/ipam/prefix.ts";
import { canonicalAddress, type Family } from "#net/model/cidr.ts";
import { isRoutedByParent, overlayOptions } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { LAST_VNI } from "#net/model/option-values.ts";
import type { IpamConfig, NetworkSpec, Subnet } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { coded } from "#proto/model/reasons.ts";
import {
  DEFAULT_POOLS,
  freePoolText,
  overlapText,
  type Pools,
  poolsOf,
  SPARE_POOLS,
} from "#specs/network/address-pools.ts";
import { usesLanAddresses } from "#specs/network/network.ts";
import {
  avoidedPrefixes,
  findOnNodes,
  findOverlap,
  isWideRouteAround,
  nodeAddresses,
  type Taken,
  takenPrefixes,
} from "./taken.ts";

/**
 * As in Docker, the default bridge and the networks of single nodes don't use the cluster's pools. The default bridge has
 * the same large subnet on every node.
 */
const BRIDGE_FIRST = "172.17.0.0/16";
const BRIDGE_POOLS = ["172.16.0.0/12", "192.168.0.0/16"] as const;
const LOCAL_POOLS: readonly Pools[] = [16, 20].map((length) => ({ pools: BRIDGE_POOLS, length }));

/**
 * Every node and every task with a published port has an address on the ingress network, so a /24 would be too small.
 * These tasks can't reach others who use its addresses. So it is not in the cluster's pools, but in the range for benchmarks
 * (RFC 2544), or else in the reserved 240.0.0.0/4. Some proxies use 198.18.0.0/16 for made-up addresses.
 */
const INGRESS_POOL: Pools = { pools: ["198.19.0.0/16", "198.18.0.0/16", "249.117.0.0/16"], length: 16 };

/** 10.0.0.0/8 without 10.0.0.0/16, which many offices, VPNs and clouds have behind a gateway, where nodes can't see it. */
const LESS_USED_DEFAULT_POOLS = [16, 15, 14, 13, 12, 11, 10, 9].map(
  (length) => `10.${2 ** (16 - length)}.0.0/${length}`,
);

/** Like Swarm, leaves lower VNIs to other software on the same hosts. */
const FIRST_VNI = 4096;

/** Networks without subnets are config-only ones, those of drivers such as host, and those with addresses of the LAN. */
export const needsSubnet = (spec: NetworkSpec): boolean =>
  !spec.configOnly && driverProperties(spec.driver).hasSubnets && !usesLanAddresses(spec);

const subnetOf = (spec: NetworkSpec, config: IpamConfig): Subnet => {
  const reserved = Object.entries(config.reserved).map(([name, address]) => [name, canonicalAddress(address)] as const);
  const addresses = reserved.map(([, address]) => address);
  // If the parent interface does the routing, the network needs no gateway address unless the user names one.
  const gateway = isRoutedByParent(spec.options) ? "" : firstAddress(config.subnet, addresses);
  return {
    subnet: canonicalPrefix(config.subnet),
    range: config.range === "" ? "" : canonicalPrefix(config.range),
    gateway: config.gateway === "" ? gateway : canonicalAddress(config.gateway),
    reserved: Object.fromEntries(reserved),
  };
};

/**
 * The subnet that the user requested in `ipam[at]`. Throws `conflict` if it overlaps another one.
 * @param onParent the network uses the link of the nodes' own interfaces, so the nodes have a route to its subnet
 */
const requestedSubnet = (
  tx: ReadTx,
  spec: NetworkSpec,
  at: number,
  taken: readonly Taken[],
  onParent: boolean,
): Subnet => {
  const config = spec.ipam[at]!;
  const block = blockOf(config.subnet);
  const subnet = subnetOf(spec, config);
  const other = findOverlap(taken, block) ?? (onParent ? undefined : findOnNodes(tx, spec.node, subnet));
  if (other === undefined) return subnet;
  const text = `${config.subnet} overlaps ${other.prefix} of ${other.owner}`;
  const reason = other.isNetwork ? coded("subnet_taken", { subnet: config.subnet, other: other.prefix }, text) : text;
  throw fieldError(
    "conflict",
    `ipam[${at}].subnet`,
    reason,
    "Choose another subnet, or leave it out to get a free one",
  );
};

const clusterPools = (tx: ReadTx, family: Family): Pools => {
  const cluster = tx.cluster();
  const { pools, length } = poolsOf(cluster?.spec, family);
  if (pools.length > 0) return { pools, length };
  return { pools: family === 4 ? DEFAULT_POOLS.v4 : [uniqueLocalPool(cluster?.id ?? "")], length };
};

const isDefaultPool = (pool: string): boolean => pool === DEFAULT_POOLS.v4[0];

/** The pools for the network's subnet, in order of preference. */
const poolsFor = (spec: NetworkSpec, family: Family, { pools, length }: Pools): Pools[] => {
  const ordered = pools.flatMap((pool) => (isDefaultPool(pool) ? [...LESS_USED_DEFAULT_POOLS, pool] : [pool]));
  const ofCluster = { pools: ordered, length };
  if (family === 6) return [ofCluster];
  if (spec.driver === "bridge" && specName(spec) === "bridge")
    return [{ pools: [BRIDGE_FIRST], length: 16 }, ...LOCAL_POOLS, ofCluster];
  if (spec.node !== "") return [...LOCAL_POOLS, ofCluster];
  return spec.ingress ? [INGRESS_POOL, ofCluster] : [ofCluster];
};

/** Where to look for a free subnet, and which prefixes of nodes to avoid there. */
type Search = { readonly choices: readonly Pools[]; readonly avoided: readonly Taken[] };

/** The searches for a subnet, from the best to the last resort. */
function* searchesFor(tx: ReadTx, spec: NetworkSpec, family: Family): Generator<Search> {
  const { pools, length } = clusterPools(tx, family);
  const { all, decisive } = avoidedPrefixes(tx, spec.node);
  const choices = poolsFor(spec, family, { pools, length });
  yield { choices, avoided: all };
  yield { choices, avoided: decisive };
  // The route may be newer than the cluster.
  if (pools.every(isDefaultPool)) {
    const spare = [{ pools: SPARE_POOLS, length }];
    yield { choices: spare, avoided: all };
    yield { choices: spare, avoided: decisive };
  }
  const addresses = nodeAddresses(tx, spec.node);
  for (const pool of pools) {
    const narrow = decisive.filter((used) => !isWideRouteAround(used, blockOf(pool)));
    yield { choices: [{ pools: [pool], length }], avoided: [...narrow, ...addresses] };
  }
}

/** The error for a network that gets no subnet from the pools. It names what the nodes have there. */
const exhausted = (tx: ReadTx, spec: NetworkSpec, family: Family, taken: readonly Taken[]): TswarmError => {
  const { pools, length } = clusterPools(tx, family);
  const { decisive } = avoidedPrefixes(tx, spec.node);
  const onNodes = overlapText(pools, decisive);
  const reason = `no free /${length} is left in the IPv${family} pools ${pools.join(", ")}`;
  const hasNetworks =
    overlapText(
      pools,
      taken.filter(({ isNetwork }) => isNetwork),
    ) !== "";
  const free = freePoolText(pools, length, [...taken, ...decisive]);
  return fieldError(
    "exhausted",
    "ipam.subnet",
    onNodes === "" ? reason : `${reason}, which overlap ${onNodes}`,
    `${hasNetworks ? "Remove unused networks, name" : "Name"} a subnet (--subnet), or add a pool ` +
      `(tsctl cluster update --default-addr-pool CIDR). Use ${free}`,
  );
};

const fromPool = (tx: ReadTx, spec: NetworkSpec, family: Family, taken: readonly Taken[]): Subnet => {
  for (const { choices, avoided } of searchesFor(tx, spec, family)) {
    const blocks = [...taken, ...avoided].map((t) => t.block);
    for (const { pools, length } of choices) {
      const subnet = freeSubnet(pools, length, blocks);
      if (subnet !== undefined) return subnetOf(spec, { subnet, range: "", gateway: "", reserved: {} });
    }
  }
  throw exhausted(tx, spec, family, taken);
};

/**
 * Allocates the subnets of a valid spec, IPv4 first: the requested ones, or one from the pools for each family without
 * a request. Throws TswarmError `conflict`, which names the owner of an overlapping prefix, or `exhausted`.
 */
export const allocateSubnets = (tx: ReadTx, spec: NetworkSpec): Subnet[] => {
  if (!needsSubnet(spec)) return [];
  const given = addSubnets(tx, spec, 0);
  // A subnet from the pools must not overlap any route of a node, even for networks on a parent interface.
  const taken = takenPrefixes(tx, spec.node);
  return ([4, 6] as const).flatMap((family) => {
    const requested = given.filter((s) => blockOf(s.subnet).family === family);
    if (requested.length > 0) return requested;
    return (family === 4 ? spec.ipv4 : spec.ipv6) ? [fromPool(tx, spec, family, taken)] : [];
  });
};

/** The requested subnets in `spec.ipam`, starting at the entry `from`. Throws `conflict` like `allocateSubnets`. */
export const addSubnets = (tx: ReadTx, spec: NetworkSpec, from: number): Subnet[] => {
  const onParent = driverProperties(spec.driver).needsParent && !isRoutedByParent(spec.options);
  const taken = takenPrefixes(tx, spec.node);
  return spec.ipam.flatMap((config, at) =>
    at < from || config.subnet === "" ? [] : [requestedSubnet(tx, spec, at, taken, onParent)],
  );
};

export const needsVni = ({ driver, configOnly }: NetworkSpec): boolean =>
  !configOnly && driverProperties(driver).spansNodes;

/** The names of the networks, by their VNIs. */
const usedVnis = (tx: ReadTx): Map<number, string> => {
  const used = new Map<number, string>();
  for (const { vni, spec, id } of tx.all("network")) if (vni !== 0) used.set(vni, specName(spec) || id);
  return used;
};

/**
 * Allocates the VNI that the options request, or the next one after the highest in use. After the last VNI the search
 * continues at the beginning. Returns 0 for networks without a VNI. Throws TswarmError `conflict`, which names the
 * owner, or `exhausted`.
 */
export const allocateVni = (tx: ReadTx, spec: NetworkSpec): number => {
  if (!needsVni(spec)) return 0;
  const used = usedVnis(tx);
  const { vni: wanted } = overlayOptions(spec.options);
  if (wanted !== 0) {
    const other = used.get(wanted);
    if (other === undefined) return wanted;
    const reason = `network ${other} has the VNI ${wanted}`;
    throw fieldError("conflict", "options.vxlanid", reason, "Choose another one, or leave it out to get a free one");
  }
  const isFree = (vni: number): boolean => !used.has(vni);
  const highest = Math.max(FIRST_VNI - 1, ...used.keys());
  for (let vni = highest + 1; vni <= LAST_VNI; vni++) if (isFree(vni)) return vni;
  for (let vni = FIRST_VNI; vni <= LAST_VNI; vni++) if (isFree(vni)) return vni;
  throw new TswarmError("exhausted", "no VNI is free for another overlay network: remove unused ones");
};
