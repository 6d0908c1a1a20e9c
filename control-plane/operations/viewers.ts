import { fieldError } from "#base/errors.ts";
import { existingCluster } from "#control-plane/operations/references.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import type { Viewer } from "#proto/gen/types.ts";

const NAME = /^[a-zA-Z0-9][\w.@-]{0,62}$/;
const DIGEST = /^[0-9a-f]{64}$/;

/** Throws `invalid` or `name_conflict`. */
export const createViewer = (tx: Tx, ctx: WriteContext, viewer: Viewer | undefined): void => {
  const cluster = existingCluster(tx);
  const { name = "", credential = "", hasCertificate = false } = viewer ?? {};
  if (!NAME.test(name))
    throw fieldError(
      "invalid",
      "name",
      `"${name}" is not the name of a viewer`,
      "Use up to 63 letters, digits and the characters . _ @ -",
    );
  if (!DIGEST.test(credential))
    throw fieldError("invalid", "credential", "it is not a SHA-256 in hex", "Create viewers with tsctl");
  const same = cluster.viewers.find((known) => known.name === name || known.credential === credential);
  if (same !== undefined)
    throw fieldError(
      "name_conflict",
      "viewer",
      same.name === name ? `there is a viewer ${name} already` : `${same.name} has the same certificate`,
      `Remove it with \`tsctl cluster viewer rm ${same.name}\``,
    );
  const viewers = [...cluster.viewers, { name, credential, hasCertificate, createdAt: ctx.now }];
  tx.put("cluster", { ...cluster, viewers: viewers.sort((a, b) => (a.name < b.name ? -1 : 1)) });
};

/** Throws `not_found`. */
export const removeViewer = (tx: Tx, _ctx: WriteContext, name: string): void => {
  const cluster = existingCluster(tx);
  const viewers = cluster.viewers.filter((viewer) => viewer.name !== name);
  if (viewers.length === cluster.viewers.length)
    throw fieldError("not_found", "viewer", `there is no viewer ${name}`, "See `tsctl cluster viewer ls`");
  tx.put("cluster", { ...cluster, viewers });
};
