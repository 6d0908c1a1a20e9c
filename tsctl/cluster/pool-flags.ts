// The flags of `cluster update` for address pools.
import { throwIfInvalid } from "#base/errors.ts";
import type { ClusterSpec } from "#proto/gen/types.ts";
import { readFlags } from "#specs/flags/amounts.ts";
import { Issues } from "#specs/issues.ts";
import { canonicalPool } from "#specs/network/address-pools.ts";

export type PoolFlags = {
  readonly defaultAddrPool?: readonly string[];
  readonly defaultAddrPoolMaskLength?: string;
  readonly defaultAddrPoolRm?: readonly string[];
};

/** Added pools come first, so the next network gets its subnet there. Throws TswarmError `invalid`. */
export const withPoolFlags = (spec: ClusterSpec, flags: PoolFlags): ClusterSpec => {
  const { length } = readFlags((read) => ({
    length: read.count("--default-addr-pool-mask-length", flags.defaultAddrPoolMaskLength),
  }));
  const present = [...spec.poolsV4, ...spec.poolsV6];
  const added = [...new Set(flags.defaultAddrPool?.map(canonicalPool))];
  const removed = flags.defaultAddrPoolRm?.map(canonicalPool) ?? [];
  const issues = new Issues();
  const isPresent = (pool: string): boolean => present.map(canonicalPool).includes(pool);
  const remedy = `Name one of ${present.join(", ")}`;
  issues.checkEach(removed, isPresent, "--default-addr-pool-rm", "a pool of the cluster", remedy);
  throwIfInvalid("The command", issues.list);
  const pools = [...added, ...present.filter((pool) => ![...added, ...removed].includes(canonicalPool(pool)))];
  return {
    ...spec,
    poolsV4: pools.filter((pool) => !pool.includes(":")),
    poolV4Prefix: length ?? spec.poolV4Prefix,
    poolsV6: pools.filter((pool) => pool.includes(":")),
  };
};
