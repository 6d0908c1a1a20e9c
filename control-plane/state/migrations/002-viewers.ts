// `tsctl cluster viewer create` has stored viewers in the cluster's object. They become users, and keep their tokens.
import { User } from "#proto/gen/types.ts";
import type { Migration } from "./migration.ts";

export const viewers: Migration<"cluster"> = {
  name: "viewers",
  table: "cluster",
  rewrite(tx, cluster, ctx) {
    if (cluster.viewers.length === 0) return;
    for (const { name, credential, hasCertificate, createdAt } of cluster.viewers) {
      const spec = { name, role: "viewer" };
      const user = { id: ctx.newId(), spec, token: { credential }, hasCertificate, issuedAt: createdAt };
      tx.put("user", User.fromPartial(user));
    }
    tx.put("cluster", { ...cluster, viewers: [] });
  },
};
