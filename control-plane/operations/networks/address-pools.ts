// Checks the address pools of a cluster against the routes of its nodes. Networks store their subnets, so no change of the pools
// affects an existing one.

import { type Issue, issueOf, throwIfInvalid } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { decisiveRoutes } from "#control-plane/allocator/taken.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Family } from "#net/model/cidr.ts";
import type { ClusterSpec } from "#proto/gen/types.ts";
import { addressPoolIssues, poolsOf } from "#specs/network/address-pools.ts";

/** Throws TswarmError `invalid`. Pools of a family that stay as they are pass, because a node may have got a route there since. */
export const checkChangedPools = (tx: ReadTx, before: ClusterSpec, after: ClusterSpec): void => {
  const issuesOf = (family: Family): Issue[] => {
    const [former, next] = [poolsOf(before, family), poolsOf(after, family)];
    if (sameData(former, next)) return [];
    if (next.pools.length > 0 || former.pools.length === 0)
      return addressPoolIssues(after, family, decisiveRoutes(tx), former.pools);
    return [issueOf(`poolsV${family}`, `no IPv${family} pool would be left`, "Add another one in the same command")];
  };
  throwIfInvalid("The cluster", [...issuesOf(4), ...issuesOf(6)]);
};
