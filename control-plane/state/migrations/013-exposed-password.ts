// Releases before 0.5.0 have sent the password of the repository for backups to workers.
import { isUpgrading } from "#control-plane/state/node-versions.ts";
import type { Migration } from "./migration.ts";

export const exposedPassword: Migration<"cluster"> = {
  name: "exposed password",
  table: "cluster",
  rewrite(tx, cluster) {
    if (!isUpgrading(tx) || cluster.spec?.backup === undefined || cluster.isBackupPasswordExposed) return;
    tx.put("cluster", { ...cluster, isBackupPasswordExposed: true });
  },
};
