// Up to 0.4.0, a rotation was an update, a rollback ran migrations again, and eight fields recorded where these met.
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Service, StableRevision, UpdateState, UpdateStatus } from "#proto/gen/types.ts";
import { hasUnfinishedUpdate } from "#proto/model/revision.ts";
import { mayBeMigration } from "#proto/model/service.ts";
import { isRunning } from "#proto/model/task.ts";
import type { Migration } from "./migration.ts";

const FORMER = {
  rotated: undefined,
  previousCompleted: undefined,
  completedBefore: undefined,
  awaitsMigration: undefined,
  awaitedUpdates: undefined,
  interimRotation: undefined,
  rotatedBeforeCompletion: undefined,
  triedSecrets: undefined,
} as const;

const withAwaited = (service: Service): Service => {
  const { awaitsMigration, awaitedUpdates, abandonedMigrations } = service;
  if (!awaitsMigration && awaitedUpdates === undefined) return service;
  const { services = [], rolledBack = [] } = awaitedUpdates ?? {};
  const causes = {
    ...Object.fromEntries(rolledBack.map((name) => [name, "rollback"])),
    ...abandonedMigrations?.causes,
  };
  const pending = services.filter((name) => !rolledBack.includes(name));
  return {
    ...service,
    awaited: { pending },
    abandonedMigrations: rolledBack.length > 0 ? { causes } : abandonedMigrations,
  };
};

/** The orchestrator begins any other rotation by itself, when it finds a task with a former value. */
const withPausedRotation = (service: Service): Service => {
  const { startedAt = 0, failure = "", secret = "", downSlots = [] } = service.interimRotation ?? {};
  if (failure === "") return service;
  const status = UpdateStatus.fromPartial({
    state: UpdateState.UPDATE_PAUSED,
    startedAt,
    completedAt: startedAt,
    message: failure,
  });
  return { ...service, rotation: { status, secret, downSlots } };
};

/** An update that only changed secrets had an earlier release as its previous spec, and named the versions of its stable revision. */
const withoutRotated = (tx: ReadTx, service: Service): Service => {
  if (!service.rotated || !hasUnfinishedUpdate(service)) return service;
  const { stable, ...status } = service.updateStatus!;
  const { task } = service.spec!;
  const present = task!.container!.secrets;
  const secrets = present.map((secret, i) => ({ ...secret, id: stable?.secretIds[i] ?? secret.id }));
  const changed = present.filter(({ id }, i) => id !== secrets[i]!.id);
  if (changed.some(({ id }) => tx.get("file", id)?.former !== undefined)) {
    const previousSpec = { ...service.spec!, task: { ...task!, container: { ...task!.container!, secrets } } };
    return { ...service, previousSpec, updateStatus: { ...status, stable: { ...stable!, secretIds: [] } } };
  }
  const rotation = { status, secret: (changed[0] ?? present[0])?.name ?? "", downSlots: [] };
  const done = { state: UpdateState.UPDATE_COMPLETED, startedAt: status.startedAt, completedAt: status.startedAt };
  return { ...service, rotation, updateStatus: UpdateStatus.fromPartial(done) };
};

/** A rolled back migration that had completed before must not be tried any more, and neither must one that a rollback restores. */
const withResults = (tx: ReadTx, service: Service): Service => {
  const { updateStatus, completedBefore, previousCompleted, specVersion } = service;
  if (!mayBeMigration(service.spec!)) return service;
  // What runs may be a server.
  if (completedBefore && !tx.tasksOfService(service.id).some(isRunning))
    return { ...service, skippedVersion: specVersion, updateStatus: undefined, waitsFor: "", blocked: false };
  if (!previousCompleted || updateStatus?.state !== UpdateState.UPDATE_COMPLETED) return service;
  return {
    ...service,
    updateStatus: { ...updateStatus, stable: StableRevision.fromPartial({ specVersion, isMigration: true }) },
  };
};

export const rollouts: Migration<"service"> = {
  name: "rollouts",
  table: "service",
  rewrite(tx, before) {
    if (Object.keys(FORMER).every((field) => before[field as keyof typeof FORMER] === undefined)) return;
    const service = withResults(tx, withoutRotated(tx, withPausedRotation(before)));
    tx.put("service", { ...withAwaited(service), ...FORMER });
  },
};
