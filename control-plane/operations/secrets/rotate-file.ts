import { succeeds } from "#base/attempt.ts";
import { fieldError } from "#base/errors.ts";
import { forEachInSteps, type Steps } from "#base/steps.ts";
import { moveRouteSecrets } from "#control-plane/operations/routes/certificates.ts";
import {
  awaitedSecretWarnings,
  heldUsersOf,
  interimWarnings,
  withInterimRotation,
} from "#control-plane/operations/services/interim-rotation.ts";
import { isPaused } from "#control-plane/operations/services/rollback.ts";
import { updateService } from "#control-plane/operations/services/services.ts";
import { variableWarnings } from "#control-plane/operations/services/variable-warnings.ts";
import { skipped } from "#control-plane/orchestrator/jobs/skipped.ts";
import { withTriedSecret } from "#control-plane/orchestrator/rollout/tried-secrets.ts";
import { formerSecretsOf } from "#control-plane/scheduler/present-secrets.ts";
import type { FileKind, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { FileReference, Service, ServiceSpec, SharedFile } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { stableSpecOf } from "#proto/model/revision.ts";
import { isSkipped } from "#proto/model/service.ts";
import { isShipped } from "#proto/model/shipped-files.ts";
import { isLive } from "#proto/model/task.ts";
import { referencesTo, resolveFile, rotateData, usersOf } from "./files.ts";

const withVersion = (spec: ServiceSpec, file: SharedFile): ServiceSpec => {
  const container = spec.task!.container!;
  const meant = new Set(referencesTo(spec, file));
  const updated = (references: readonly FileReference[]): FileReference[] =>
    references.map((reference) => (meant.has(reference) ? { ...reference, id: file.id } : reference));
  const files = { secrets: updated(container.secrets), configs: updated(container.configs) };
  return { ...spec, task: { ...spec.task!, container: { ...container, ...files } } };
};

type Rotation = {
  readonly file: SharedFile;
  /** The names of the changed services. */
  readonly services: string[];
  /** All services whose containers get the file. */
  readonly userIds: string[];
  /** All services whose routes use it. */
  readonly routedIds: string[];
  readonly warnings: string[];
};

const notRunWarning = (name: string): string =>
  `migration ${name} does not run, because its stack was rolled back. If it must run: tsctl service update --force ${name}`;

/** An earlier migration may fail because of a newer schema, so its failure does not hold back the rotation. */
const unguardedWarnings = (tx: Tx, secret: SharedFile, rotated: readonly Service[]): string[] =>
  rotated.flatMap(({ id }) => {
    const migration = tx.get("service", id)!;
    if (!migration.completedBefore || isSkipped(migration)) return [];
    const name = objectName(migration);
    const dependents = rotated.filter(({ spec }) =>
      spec!.dependsOn.some(({ service, completed }) => completed && service === name),
    );
    if (dependents.length === 0) return [];
    return (
      `migration ${name} was rolled back, so ${dependents.map(objectName).join(", ")} may get the new value even if the migration fails. ` +
      `If the value is wrong, rotate it back at once: tsctl secret rotate ${objectName(secret)} FILE`
    );
  });

const refuseShipped = (tx: Tx, file: SharedFile): void => {
  const shipped = usersOf(tx, file)
    .flatMap(({ spec }) => referencesTo(spec, file))
    .find(isShipped);
  if (shipped === undefined) return;
  const remedy = `Change ${shipped.shippedFrom}, and deploy the stack again`;
  throw fieldError("invalid", "config", `${objectName(file)} has shipped files`, remedy);
};

/**
 * Publishes a new version of a secret or config, and updates the services that use any version. Each replaces its tasks as its
 * update settings say, unless only its routes use it. The same data only continues paused updates, and updates the services that
 * have a former version. Throws TswarmError: not_found, invalid.
 */
export const rotateFile = function* (
  tx: Tx,
  ctx: WriteContext,
  input: { readonly kind: FileKind; readonly ref: string; readonly data: Buffer },
): Steps<Rotation> {
  const old = resolveFile(tx, input.kind, input.ref);
  refuseShipped(tx, old);
  const file = rotateData(tx, ctx, old, input.data);
  const routed = file.id === old.id ? [] : moveRouteSecrets(tx, old.id, file, ctx.now);
  const users = usersOf(tx, file).filter(({ spec }) => referencesTo(spec, file).length > 0);
  const hasFormer = (spec: ServiceSpec): boolean => referencesTo(spec, file).some(({ id }) => id !== file.id);
  const isBehind = (service: Service): boolean =>
    hasFormer(service.spec!) ||
    (isPaused(service) &&
      tx.tasksOfService(service.id).some((task) => isLive(task) && hasFormer({ ...service.spec!, task: task.spec })));
  const behind = users.filter(isBehind);
  const held = file.spec!.secret ? heldUsersOf(tx, file) : [];
  yield* forEachInSteps(behind, (service) => {
    const update = { id: service.id, version: service.meta?.version ?? 0, spec: withVersion(service.spec!, file) };
    // Only the secret has kept a failed canary from being rolled back, and the replicas have the present value again.
    const mayRollBack =
      service.updateStatus?.suspectSecret && formerSecretsOf(tx, stableSpecOf(service)?.task).length === 0;
    if (mayRollBack && succeeds(() => updateService(tx, ctx, { ...update, rollback: true }))) return;
    const updated = updateService(tx, ctx, { ...update, rollback: false });
    if (isSkipped(service)) tx.put("service", skipped(updated));
  });
  for (const { id } of behind) {
    const tried = withTriedSecret(tx, tx.get("service", id)!, file);
    if (tried !== undefined) tx.put("service", tried);
  }
  for (const { id } of held)
    tx.put("service", withInterimRotation(tx, tx.get("service", id)!, objectName(file), ctx.now));
  const changed = [...behind.filter((service) => !isSkipped(service)), ...held, ...routed];
  return {
    file,
    services: [...new Set(changed.map(objectName))],
    userIds: [...new Set([...users, ...held].map(({ id }) => id))],
    routedIds: tx.servicesByRouteSecret(file.id).map(({ id }) => id),
    warnings: [
      ...behind.filter(isSkipped).map(objectName).map(notRunWarning),
      ...held.flatMap(interimWarnings),
      ...users.flatMap((service) => awaitedSecretWarnings(tx, service, file)),
      ...(file.spec!.secret ? unguardedWarnings(tx, file, behind) : []),
      ...(file.spec!.secret ? variableWarnings(tx, objectName(file)) : []),
    ],
  };
};
