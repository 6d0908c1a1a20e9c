// An unfinished update may not name its stable revision. That was then the version before the present one.
import { StableRevision } from "#proto/gen/types.ts";
import { hasUnfinishedUpdate } from "#proto/model/revision.ts";
import type { Migration } from "./migration.ts";

export const stableRevision: Migration<"service"> = {
  name: "stable revision",
  table: "service",
  rewrite(tx, service) {
    // After a rotation, `previousSpec` is not the version before, so no stable revision is known.
    if (!hasUnfinishedUpdate(service) || service.updateStatus!.stable !== undefined || service.rotated) return;
    const stable = StableRevision.fromPartial({ specVersion: service.specVersion - 1 });
    tx.put("service", { ...service, updateStatus: { ...service.updateStatus!, stable } });
  },
};
