// Which services get a rotated secret although their update waits. orchestrator/rollout/interim-rotation.ts gives it to them.

import { referencesTo } from "#control-plane/operations/secrets/files.ts";
import { migrationsOf, triesRotations } from "#control-plane/orchestrator/rollout/completed-before.ts";
import { isExpectedToComplete } from "#control-plane/orchestrator/rollout/dependencies.ts";
import { isHeldBack } from "#control-plane/orchestrator/rollout/stable-revision.ts";
import { awaitedSecretsOf } from "#control-plane/orchestrator/rollout/tried-secrets.ts";
import { isFinal } from "#control-plane/orchestrator/slot.ts";
import { formerSecretsOf, redeployedSecretOf, withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { InterimRotation, Service, SharedFile, Task } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { hasCandidate, isScaledToZero, stableRevisionOf, stableSpecOf } from "#proto/model/revision.ts";
import { isJob } from "#proto/model/service.ts";
import { isLive, isWorking } from "#proto/model/task.ts";
import { isMigration } from "./migrations.ts";
import { isUnproven } from "./rollback.ts";

/** An update of the service waits whatever the value of the secret is. */
const needsUnprovenMigration = (tx: ReadTx, service: Service): boolean => {
  const migrations = new Set(migrationsOf(tx, service));
  for (const migration of migrations) for (const earlier of migrationsOf(tx, migration)) migrations.add(earlier);
  return (
    [service, ...migrations].some(({ abandonedMigrations }) => abandonedMigrations !== undefined) ||
    migrations.values().some((migration) => !isScaledToZero(migration.spec!) && !triesRotations(tx, migration))
  );
};

const isServer = (tx: ReadTx, service: Service): boolean =>
  !isJob(service.spec) &&
  !isExpectedToComplete(tx, service) &&
  !(stableRevisionOf(service)?.isMigration ?? isMigration(tx, service));

const replicasOf = (tx: ReadTx, { id }: Service): Task[] =>
  tx.tasksOfService(id).filter((task) => isLive(task) || isFinal(task));

/** The name of another secret that waits for a migration. A rotation would give the replicas that one too. */
const otherAwaitedSecretOf = (tx: ReadTx, service: Service, secret: SharedFile): string | undefined => {
  if (service.triedSecrets === undefined) return undefined;
  const own = referencesTo(service.spec!, secret);
  const awaited = new Set(replicasOf(tx, service).flatMap((task) => awaitedSecretsOf(tx, service, task)));
  return service.spec!.task!.container!.secrets.find((each) => awaited.has(each.id) && !own.includes(each))?.name;
};

export const awaitedSecretWarnings = (tx: ReadTx, service: Service, file: SharedFile): string[] => {
  const other = otherAwaitedSecretOf(tx, service, file);
  const isBehind = ({ spec }: Task): boolean =>
    referencesTo({ ...service.spec!, task: spec }, file).some(({ id }) => id !== file.id);
  if (other === undefined || !replicasOf(tx, service).some(isBehind)) return [];
  return [
    `${objectName(service)} gets the new value only when its migration has completed with secret ${other}. If that is wrong: tsctl secret rotate ${other} FILE`,
  ];
};

/** The servers that need an interim rotation of the secret. Ask before they and their migrations are updated. */
export const heldUsersOf = (tx: ReadTx, secret: SharedFile): Service[] =>
  [...tx.all("service")].filter((service) => {
    if (service.pendingDelete || !needsUnprovenMigration(tx, service)) return false;
    if (otherAwaitedSecretOf(tx, service, secret) !== undefined) return false;
    const versions = replicasOf(tx, service).flatMap(({ spec }) =>
      referencesTo({ ...service.spec!, task: spec }, secret),
    );
    const { failure, secret: blamed } = service.interimRotation ?? {};
    const isDue = failure
      ? versions.length > 0 || blamed === objectName(secret)
      : versions.some(({ id }) => id !== secret.id);
    return isDue && isServer(tx, service);
  });

/** Slots that an earlier attempt has taken down are not excused. */
const downSlotsOf = (tx: ReadTx, service: Service): number[] => {
  if (service.interimRotation?.isOver === false) return service.interimRotation.downSlots;
  const isUp = (task: Task): boolean => isWorking(task) && task.downSince === undefined;
  const slots = Map.groupBy(replicasOf(tx, service), ({ slot }) => slot);
  return [...slots].flatMap(([number, tasks]) => (tasks.some(isUp) ? [] : number));
};

type Start = Pick<InterimRotation, "startedAt" | "secret" | "downSlots">;

const rotating = (tx: ReadTx, service: Service, start: Start): Service => {
  const former = service.previousSpec;
  // The stable revision keeps this value if a deployment brings another one.
  const isKept = former && isUnproven(service) && redeployedSecretOf(tx, former.task) === undefined;
  const previousSpec = isKept ? { ...former, task: withPresentSecrets(tx, former.task) } : former;
  const interimRotation = { ...start, failure: "", isOver: false };
  return { ...service, previousSpec, interimRotation, triedSecrets: undefined };
};

/** @param secret its name */
export const withInterimRotation = (tx: ReadTx, service: Service, secret: string, now: number): Service =>
  rotating(tx, service, { startedAt: now, secret, downSlots: downSlotsOf(tx, service) });

/** A rotation that has passed its migrations goes on, even if the release that overtakes it must wait. */
export const continuingRotation = (tx: ReadTx, before: Service, after: Service): Service => {
  if (!hasCandidate(before) || isHeldBack(before) || migrationsOf(tx, after).length === 0) return after;
  // Only a rotation retires a version of the stable revision.
  const rotated = formerSecretsOf(tx, stableSpecOf(before)?.task);
  const due = replicasOf(tx, before).flatMap(({ spec }) => formerSecretsOf(tx, spec));
  const secret = due.find((name) => rotated.includes(name));
  if (secret === undefined || !isServer(tx, before)) return after;
  return rotating(tx, after, { startedAt: before.updateStatus!.startedAt, secret, downSlots: [] });
};

export const interimWarnings = (service: Service): string[] =>
  service.waitsFor !== "" && isUnproven(service)
    ? [
        `the update of ${objectName(service)} waits for ${service.waitsFor}. Meanwhile, the version that runs gets the new value`,
      ]
    : [];
