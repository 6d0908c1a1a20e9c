// A secret that was rotated or removed reaches no new container. Configs are different: they belong to a release, and return with it.

import type { ReadTx } from "#control-plane/state/types.ts";
import type { FileReference, ServiceSpec, TaskSpec } from "#proto/gen/types.ts";

type Files = Pick<ReadTx, "get" | "fileByName">;

const isFormer = (tx: Files, { id }: FileReference): boolean => tx.get("file", id)?.retired !== false;

/** The spec with the present versions of its secrets, as far as these exist. The same object if nothing changes. */
export const withPresentSecrets = <Spec extends TaskSpec | undefined>(tx: Files, spec: Spec): Spec => {
  const container = spec?.container;
  const presentId = (secret: FileReference): string =>
    (isFormer(tx, secret) && tx.fileByName("secret", secret.name)?.id) || secret.id;
  if (!container?.secrets.some((secret) => presentId(secret) !== secret.id)) return spec;
  const secrets = container.secrets.map((secret) => ({ ...secret, id: presentId(secret) }));
  return { ...spec!, container: { ...container, secrets } };
};

/** The names of the secrets of which `spec` has a former version. */
export const formerSecretsOf = (tx: Files, spec: TaskSpec | undefined): string[] =>
  spec?.container?.secrets.flatMap((secret) => (isFormer(tx, secret) ? secret.name : [])) ?? [];

/** The name of a secret that `spec` uses, that was removed, and that `current` does not use any more. */
export const removedSecretOf = (tx: Files, spec?: TaskSpec, current?: TaskSpec): string | undefined =>
  spec?.container?.secrets.find(
    (secret) =>
      isFormer(tx, secret) &&
      tx.fileByName("secret", secret.name) === undefined &&
      !current?.container?.secrets.some(({ id }) => id === secret.id),
  )?.name;

/** The same for a rollback, which must not bring back the passwords of a route either. */
export const removedSecretOfService = (tx: Files, spec: ServiceSpec, current?: ServiceSpec): string | undefined =>
  removedSecretOf(tx, spec.task, current?.task) ??
  spec.routes.find(({ basicAuth }) => basicAuth && tx.fileByName("secret", basicAuth) === undefined)?.basicAuth;
