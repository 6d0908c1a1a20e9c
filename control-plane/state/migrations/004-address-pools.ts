// Releases before 0.4.0 could store malformed address pools, from which no subnet was ever taken. They are dropped.
import { readBlock } from "#net/ipam/prefix.ts";
import type { Migration } from "./migration.ts";

export const addressPools: Migration<"cluster"> = {
  name: "address pools",
  table: "cluster",
  rewrite(tx, cluster) {
    const { spec } = cluster;
    if (spec === undefined) return;
    const poolsV4 = spec.poolsV4.filter((pool) => readBlock(pool)?.family === 4);
    const poolsV6 = spec.poolsV6.filter((pool) => readBlock(pool)?.family === 6);
    if (poolsV4.length === spec.poolsV4.length && poolsV6.length === spec.poolsV6.length) return;
    tx.put("cluster", { ...cluster, spec: { ...spec, poolsV4, poolsV6 } });
  },
};
