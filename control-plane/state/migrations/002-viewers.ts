// `tsctl cluster viewer create` has stored viewers in the cluster's object. They become users, and keep their tokens.
import { isSameName } from "#base/text/same-name.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { User } from "#proto/gen/types.ts";
import type { Migration } from "./migration.ts";

/** The names of viewers could differ only in case, and those of users can't. A token does not depend on the name. */
const freeName = (tx: ReadTx, name: string): string => {
  const taken = Array.from(tx.all("user"), ({ spec }) => spec!.name);
  const isFree = (candidate: string): boolean => !taken.some((other) => isSameName(other, candidate));
  let candidate = name;
  for (let number = 2; !isFree(candidate); number++) candidate = `${name}-${number}`;
  return candidate;
};

export const viewers: Migration<"cluster"> = {
  name: "viewers",
  table: "cluster",
  rewrite(tx, cluster, ctx) {
    if (cluster.viewers.length === 0) return;
    for (const { name, credential, hasCertificate, createdAt } of cluster.viewers) {
      const spec = { name: freeName(tx, name), role: "viewer" };
      const user = { id: ctx.newId(), spec, token: { credential }, hasCertificate, issuedAt: createdAt };
      tx.put("user", User.fromPartial(user));
    }
    tx.put("cluster", { ...cluster, viewers: [] });
  },
};
