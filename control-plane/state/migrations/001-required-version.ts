// Releases before 0.4.0 can't read what the other steps write. This step comes first, so that every leader refuses their
// nodes from now on, also a leader of 0.4.0.
import { PREVIOUS_VERSION } from "#proto/versions.ts";
import type { Migration } from "./migration.ts";

export const requiredVersion: Migration<"cluster"> = {
  name: "required version",
  table: "cluster",
  rewrite(tx, cluster) {
    if ((cluster.requiredVersion ?? 0) >= PREVIOUS_VERSION) return;
    tx.put("cluster", { ...cluster, requiredVersion: PREVIOUS_VERSION });
  },
};
