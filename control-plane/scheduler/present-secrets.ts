// A secret that was rotated or removed reaches no new container. Configs are different: they belong to a release, and return with it.
// A version that a deployment has replaced stays valid until the services of that deployment are stable without it.

import { isSameName } from "#base/text/same-name.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { FileReference, Service, ServiceSpec, TaskSpec } from "#proto/gen/types.ts";
import { stableSpecOf, withSecretIds } from "#proto/model/revision.ts";
import { isJob, isUnfinished } from "#proto/model/service.ts";

type Files = Pick<ReadTx, "get" | "fileByName">;

/** The id of the version of a secret that the service's stable revision has. */
const stableVersionOf = (service: Service, name: string): string | undefined =>
  stableSpecOf(service)?.task?.container?.secrets.find((secret) => isSameName(secret.name, name))?.id;

const formerVersionsOf = (tx: Files, name: string): Record<string, string> =>
  tx.fileByName("secret", name)?.former?.byService ?? {};

const isKept = (tx: Files, { id, name }: Pick<FileReference, "id" | "name">): boolean =>
  Object.entries(formerVersionsOf(tx, name)).some(([serviceId, version]) => {
    const service = version === id ? tx.get("service", serviceId) : undefined;
    return service?.pendingDelete === false && stableVersionOf(service, name) === id;
  });

/** Whether no new container may get this version. */
const isFormer = (tx: Files, secret: Pick<FileReference, "id" | "name">): boolean =>
  tx.get("file", secret.id)?.retired !== false && !isKept(tx, secret);

/** The spec with the present versions of its secrets, as far as these exist. The same object if nothing changes. */
export const withPresentSecrets = <Spec extends TaskSpec | undefined>(tx: Files, spec: Spec): Spec => {
  const container = spec?.container;
  const presentId = (secret: FileReference): string =>
    (isFormer(tx, secret) && tx.fileByName("secret", secret.name)?.id) || secret.id;
  if (!container?.secrets.some((secret) => presentId(secret) !== secret.id)) return spec;
  const secrets = container.secrets.map((secret) => ({ ...secret, id: presentId(secret) }));
  return { ...spec!, container: { ...container, secrets } };
};

/** The version of a secret that the service has after any rollback. A job has no rollout, so it returns with the other services. */
export const ownVersionOf = (tx: Files, service: Service, name: string): string | undefined => {
  const formerOfJob = isJob(service.spec) ? formerVersionsOf(tx, name)[service.id] : undefined;
  return [formerOfJob, stableVersionOf(service, name)].find((id) => id !== undefined && !isFormer(tx, { id, name }));
};

/** An earlier spec of the service, with the secrets that it may have now. */
export const withOwnSecrets = (tx: Files, service: Service, spec: ServiceSpec): ServiceSpec => {
  const own = withSecretIds(spec, (name) => ownVersionOf(tx, service, name));
  return { ...own, task: withPresentSecrets(tx, own.task) };
};

/** The names of the secrets of which `spec` has a former version. */
export const formerSecretsOf = (tx: Files, spec: TaskSpec | undefined): string[] =>
  spec?.container?.secrets.flatMap((secret) => (isFormer(tx, secret) ? secret.name : [])) ?? [];

/** A value that a deployment has replaced is left to the update, unless a rotation is restarting the replicas. */
const isRotated = (tx: Files, service: Service, secret: FileReference): boolean => {
  const present = isFormer(tx, secret) ? tx.fileByName("secret", secret.name) : undefined;
  if (present === undefined || service.spec!.task!.container!.secrets.some(({ id }) => id === secret.id)) return false;
  return present.former === undefined || isUnfinished(service.rotation?.status);
};

/** The name of a secret of which a task of the service has a rotated version. */
export const rotatedSecretOf = (tx: Files, service: Service, spec: TaskSpec | undefined): string | undefined =>
  spec?.container?.secrets.find((secret) => isRotated(tx, service, secret))?.name;

/** The spec of a task after the rotations of its secrets. The same object if there are none. */
export const withRotatedSecrets = (tx: Files, service: Service, spec: TaskSpec): TaskSpec => {
  if (rotatedSecretOf(tx, service, spec) === undefined) return spec;
  const idOf = ({ name }: FileReference): string =>
    ownVersionOf(tx, service, name) ?? tx.fileByName("secret", name)!.id;
  const secrets = spec.container!.secrets.map((each) =>
    isRotated(tx, service, each) ? { ...each, id: idOf(each) } : each,
  );
  return { ...spec, container: { ...spec.container!, secrets } };
};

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
