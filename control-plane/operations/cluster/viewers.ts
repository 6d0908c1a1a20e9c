import { fieldError } from "#base/errors.ts";
import { existingCluster } from "#control-plane/operations/references.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { Viewer } from "#proto/gen/types.ts";
import { userName } from "#proto/model/user.ts";
import { allUsers, DIGEST, removeUser, USER_NAME } from "./users.ts";

/** Throws `invalid` or `name_conflict`. */
export const createViewer = (tx: Tx, ctx: WriteContext, viewer: Viewer | undefined): void => {
  const cluster = existingCluster(tx);
  const { name = "", credential = "", hasCertificate = false } = viewer ?? {};
  if (!USER_NAME.test(name))
    throw fieldError(
      "invalid",
      "name",
      `"${name}" is not the name of a viewer`,
      "Use up to 63 letters, digits and the characters . _ @ -",
    );
  if (!DIGEST.test(credential))
    throw fieldError("invalid", "credential", "it is not a SHA-256 in hex", "Create viewers with tsctl");
  const same = allUsers(tx).find((known) => userName(known) === name || known.token?.credential === credential);
  if (same !== undefined) {
    const [other, kind] = [userName(same), same.spec?.role === "viewer" ? "viewer" : "user"];
    throw fieldError(
      "name_conflict",
      "viewer",
      other === name ? `there is a ${kind} ${name} already` : `${other} has the same certificate`,
      `Remove it with \`tsctl user rm ${other}\``,
    );
  }
  const viewers = [...cluster.viewers, { name, credential, hasCertificate, createdAt: ctx.now }];
  tx.put("cluster", { ...cluster, viewers: viewers.sort((a, b) => (a.name < b.name ? -1 : 1)) });
};

/** The users with the role viewer, by name and without their credentials. */
export const listViewers = (state: ReadTx): Viewer[] =>
  allUsers(state)
    .filter(({ spec }) => spec?.role === "viewer")
    .map((user) => ({
      name: userName(user),
      credential: "",
      hasCertificate: user.hasCertificate,
      createdAt: user.meta?.createdAt ?? 0,
    }))
    .sort((a, b) => (a.name < b.name ? -1 : 1));

/** Throws `not_found`. */
export const removeViewer = (tx: Tx, _ctx: WriteContext, name: string): void => {
  if (!listViewers(tx).some((viewer) => viewer.name === name))
    throw fieldError("not_found", "viewer", `there is no viewer ${name}`, "See `tsctl cluster viewer ls`");
  removeUser(tx, name);
};
