import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { forEachInSteps, type Steps } from "#base/steps.ts";
import { noteBackupRotation } from "#control-plane/operations/cluster/backup-settings.ts";
import { moveRouteSecrets } from "#control-plane/operations/routes/certificates.ts";
import { isPaused } from "#control-plane/operations/services/rollback.ts";
import { updateService } from "#control-plane/operations/services/services.ts";
import { variableWarnings } from "#control-plane/operations/services/variable-warnings.ts";
import { isMigration, notRunWarning } from "#control-plane/orchestrator/rollout/migrations.ts";
import { beginRotation, dueSecretOf } from "#control-plane/orchestrator/rollout/rotation.ts";
import type { FileKind, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { FileReference, Service, ServiceSpec, SharedFile } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { specsOf, stableSpecOf } from "#proto/model/revision.ts";
import { isUnfinished } from "#proto/model/service.ts";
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

const refuseShipped = (tx: Tx, file: SharedFile): void => {
  const shipped = usersOf(tx, file)
    .flatMap(({ spec }) => referencesTo(spec, file))
    .find(isShipped);
  if (shipped === undefined) return;
  const remedy = `Change ${shipped.shippedFrom}, and deploy the stack again`;
  throw fieldError("invalid", "config", `${objectName(file)} has shipped files`, remedy);
};

const hasFormer = (spec: ServiceSpec | undefined, file: SharedFile): boolean =>
  referencesTo(spec, file).some(({ id }) => id !== file.id);

/** A secret is no part of a revision, so all of them get the new version. Returns whether the service has had another one. */
const rotateSecret = (tx: Tx, { now }: WriteContext, before: Service, file: SharedFile): boolean => {
  const { spec, previousSpec, rotation } = before;
  const service = {
    ...before,
    spec: withVersion(spec!, file),
    previousSpec: previousSpec && withVersion(previousSpec, file),
  };
  const isRepeated = isUnfinished(rotation?.status) && rotation!.secret === objectName(file);
  const isDue = isRepeated || dueSecretOf(tx, service, tx.tasksOfService(service.id)) !== undefined;
  const next = isDue
    ? { ...service, mayComplete: undefined, rotation: beginRotation(tx, service, objectName(file), now) }
    : service;
  if (!sameData(next, before)) tx.put("service", next);
  return isDue || hasFormer(spec, file);
};

/** A config is rolled back with its service, so a new version is an update. Returns whether the service has had another one. */
const rotateConfig = (tx: Tx, ctx: WriteContext, service: Service, file: SharedFile): boolean => {
  const spec = withVersion(service.spec!, file);
  const isBehind = (): boolean =>
    tx.tasksOfService(service.id).some((task) => isLive(task) && hasFormer({ ...spec, task: task.spec }, file));
  if (!hasFormer(service.spec, file) && !(isPaused(service) && isBehind())) return false;
  if (isMigration(tx, service)) tx.put("service", { ...service, spec });
  else updateService(tx, ctx, { id: service.id, version: service.meta?.version ?? 0, spec, rollback: false });
  return true;
};

/**
 * Publishes a new version of a secret or config, and gives it to the services that use any version. The same data only continues
 * what has paused, and reaches the services that have a former version. Throws TswarmError: not_found, invalid.
 */
export const rotateFile = function* (
  tx: Tx,
  ctx: WriteContext,
  input: { readonly kind: FileKind; readonly ref: string; readonly data: Buffer },
): Steps<Rotation> {
  const old = resolveFile(tx, input.kind, input.ref);
  refuseShipped(tx, old);
  const backupWarnings = noteBackupRotation(tx, old, input.data);
  const file = rotateData(tx, ctx, old, input.data);
  const isSecret = file.spec!.secret;
  const routed = file.id === old.id ? [] : moveRouteSecrets(tx, old.id, file, ctx.now);
  const uses = (spec: ServiceSpec | undefined): boolean => referencesTo(spec, file).length > 0;
  const all = [...tx.all("service")].filter((service) => !service.pendingDelete && specsOf(service).some(uses));
  const behind: Service[] = [];
  yield* forEachInSteps(all, (service) => {
    if ((isSecret ? rotateSecret : rotateConfig)(tx, ctx, service, file)) behind.push(service);
  });
  const isUser = (service: Service): boolean => uses(service.spec) || (isSecret && uses(stableSpecOf(service)));
  const [migrations, others] = [true, false].map((is) =>
    all.filter((each) => isUser(each) && isMigration(tx, each) === is),
  );
  const isBehind = (service: Service): boolean => behind.includes(service);
  return {
    file,
    services: [...new Set([...others!.filter(isBehind), ...routed].map(objectName))],
    userIds: others!.map(({ id }) => id),
    routedIds: tx.servicesByRouteSecret(file.id).map(({ id }) => id),
    warnings: [
      ...backupWarnings,
      ...migrations!.filter(isBehind).map((migration) => notRunWarning(migration, "rotation")),
      ...(isSecret ? variableWarnings(tx, objectName(file)) : []),
    ],
  };
};
