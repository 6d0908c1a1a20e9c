// The address pools of a cluster: the defaults, their validation, and the choice of pools that a host's routes leave free.

import { type Issue, issueOf, throwIfInvalid } from "#base/errors.ts";
import { someOf } from "#base/text/some-of.ts";
import { freeSubnet } from "#net/ipam/pools.ts";
import { type Block, blockOf, formatBlock, overlap, readBlock } from "#net/ipam/prefix.ts";
import { SPECIAL } from "#net/ipam/special-use.ts";
import type { Family } from "#net/model/cidr.ts";
import { RESERVED_PREFIXES } from "#net/model/reserved-prefixes.ts";
import type { ClusterSpec } from "#proto/gen/types.ts";
import { isNot } from "#proto/model/reasons.ts";
import { isInWideRoute } from "./route-conflicts.ts";
import { PREFIX_LENGTHS } from "./subnet.ts";

/** Like Swarm, IPv4 networks get a /24 of 10.0.0.0/8. IPv6 networks get a /64 of a unique local prefix (RFC 4193). */
export const DEFAULT_POOLS = { v4: ["10.0.0.0/8"], v4Length: 24, v6Length: 64 } as const;

/**
 * The pools for hosts that route the default one. They avoid the first bridges of Docker (from 172.17.0.0), the default network of
 * AWS (172.31.0.0/16) and most home networks. The last one is for benchmarks (RFC 2544), for sites that route all private ranges.
 */
export const SPARE_POOLS = ["172.24.0.0/14", "192.168.128.0/17", "198.18.0.0/16"] as const;

/** For each family. */
export const MAX_ADDRESS_POOLS = 256;

/** A new cluster uses a pool only if the routes leave a block of this size in it, which has 128 subnets of the default size. */
const USEFUL_LENGTH = 17;

const POOL_FIELDS = { 4: "poolsV4", 6: "poolsV6" } as const;

/** Pools with the prefix length of their subnets. */
export type Pools = { readonly pools: readonly string[]; readonly length: number };

/** A prefix that something else uses. `owner` completes "10.0.0.0/8 of …". */
export type UsedPrefix = { readonly block: Block; readonly prefix: string; readonly owner: string };

export const RESERVED: readonly UsedPrefix[] = RESERVED_PREFIXES.map(({ prefix, purpose }) => ({
  block: blockOf(prefix),
  prefix,
  owner: `tswarm itself, which reserves it for ${purpose}`,
}));

/** Leaves a malformed pool as it is, so that it can be reported or removed. */
export const canonicalPool = (pool: string): string => {
  const block = readBlock(pool);
  return block === undefined ? pool : formatBlock(block);
};

/** `pools` is empty if the spec leaves them to the default. */
export const poolsOf = (spec: ClusterSpec | undefined, family: Family): Pools => ({
  pools: spec?.[POOL_FIELDS[family]] ?? [],
  length: family === 4 ? spec?.poolV4Prefix || DEFAULT_POOLS.v4Length : spec?.poolV6Prefix || DEFAULT_POOLS.v6Length,
});

const withFreePools = (spec: ClusterSpec, routes: readonly UsedPrefix[]): ClusterSpec => {
  const { pools, length } = poolsOf(spec, 4);
  const blocks = routes.map(({ block }) => block);
  const isUseful = (pool: string): boolean => freeSubnet([pool], Math.min(length, USEFUL_LENGTH), blocks) !== undefined;
  if (pools.length > 0 || DEFAULT_POOLS.v4.some(isUseful)) return spec;
  return { ...spec, poolsV4: SPARE_POOLS.filter(isUseful) };
};

/** Names the largest prefixes that overlap the pools, such as "10.0.0.0/8 of a route of node a". Empty if there are none. */
export const overlapText = (pools: readonly string[], used: readonly UsedPrefix[]): string => {
  const inPools = used.filter(({ block }) => pools.some((pool) => overlap(blockOf(pool), block)));
  const largestFirst = inPools.toSorted((a, b) => a.block.length - b.block.length);
  const texts = largestFirst.map(({ prefix, owner }) => `${prefix} of ${owner}`);
  return someOf(texts, 3);
};

/** Describes a pool that has room beside these prefixes, for the end of a remedy. */
export const freePoolText = (pools: readonly string[], length: number, used: readonly UsedPrefix[]): string => {
  const { family } = blockOf(pools[0]!);
  const blocks = used.map(({ block }) => block);
  const spare = SPARE_POOLS.find((pool) => family === 4 && freeSubnet([pool], length, blocks) !== undefined);
  if (spare !== undefined) return `a range that your site doesn't use, such as ${spare}`;
  return "a range that your site doesn't use, which may be a part of a wide route such as 10.0.0.0/8";
};

const poolIssue = (pool: string, family: Family, length: number): Issue | undefined => {
  const field = POOL_FIELDS[family];
  const block = readBlock(pool);
  const example = family === 4 ? SPARE_POOLS[0] : "fd12:3456:789a::/48";
  if (block?.family !== family)
    return issueOf(field, isNot(pool, `an IPv${family} subnet`), `Write it like ${example}`);
  const [, purpose] = SPECIAL.find(([prefix]) => overlap(blockOf(prefix), block)) ?? [];
  if (purpose !== undefined)
    return issueOf(field, `${pool} contains ${purpose} addresses`, `Use a private range, such as ${example}`);
  if (block.length <= length) return undefined;
  const otherLength = family === 4 ? ", or set a higher --default-addr-pool-mask-length" : "";
  return issueOf(field, `${pool} is smaller than one subnet of /${length}`, `Use a larger pool${otherLength}`);
};

/**
 * Why the cluster can't have the pools of this family. A pool that routes cover is accepted together with a usable one.
 * @param routes those that count for the whole cluster
 * @param known the pools that the cluster has already. They may be covered
 */
export const addressPoolIssues = (
  spec: ClusterSpec,
  family: Family,
  routes: readonly UsedPrefix[],
  known: readonly string[] = [],
): Issue[] => {
  const field = POOL_FIELDS[family];
  const { pools, length } = poolsOf(spec, family);
  const { shortest, longest } = PREFIX_LENGTHS[family];
  if (length < shortest || length > longest)
    return [issueOf(`poolV${family}Prefix`, `subnets can't be a /${length}`, `Use ${shortest} to ${longest}`)];
  if (pools.length > MAX_ADDRESS_POOLS)
    return [issueOf(field, `there are more than ${MAX_ADDRESS_POOLS} IPv${family} pools`, "Use fewer and larger ones")];
  const malformed = pools.flatMap((pool) => poolIssue(pool, family, length) ?? []);
  const added = pools.filter((pool) => !known.includes(pool));
  if (malformed.length > 0 || added.length === 0) return malformed;
  const used = [...RESERVED, ...routes];
  const hasRoom = (pool: string): boolean => {
    const blocking = [...RESERVED, ...routes.filter(({ block }) => !isInWideRoute(block, blockOf(pool)))];
    const blocks = blocking.map(({ block }) => block);
    return freeSubnet([pool], length, blocks) !== undefined;
  };
  if (added.some(hasRoom)) return [];
  const reason = `no /${length} is free in ${added.join(", ")}, which overlaps ${overlapText(added, used)}`;
  return [issueOf(field, reason, `Use ${freePoolText(added, length, used)}`)];
};

/**
 * The spec of a new cluster on a host with these routes. If it names no IPv4 pools and the routes cover the default one, it gets
 * the spare pools that are free. Throws TswarmError `invalid`.
 */
export const withCheckedPools = (spec: ClusterSpec, routes: readonly UsedPrefix[]): ClusterSpec => {
  throwIfInvalid("The cluster", [...addressPoolIssues(spec, 4, routes), ...addressPoolIssues(spec, 6, routes)]);
  return withFreePools(spec, routes);
};
