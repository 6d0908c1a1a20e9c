// What a rollback does about the migrations of the releases that it undoes.

import { slotsOf } from "#control-plane/orchestrator/slot.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Release, Service } from "#proto/gen/types.ts";
import { objectName, specName } from "#proto/model/object-names.ts";
import { isScaledToZero } from "#proto/model/revision.ts";
import { isSkipped, mayBeMigration } from "#proto/model/service.ts";
import { isRunning } from "#proto/model/task.ts";

/** No task of its version runs, but one would start: it waits for a database, a node or its next attempt. */
const isPending = (tx: ReadTx, service: Service): boolean => {
  const slots = [...slotsOf({ tx, service }, tx.tasksOfService(service.id)).values()];
  if (isSkipped(service) || isScaledToZero(service.spec!) || slots.some(({ live }) => live.some(isRunning)))
    return false;
  return slots.length === 0 || slots.some(({ finished, current }) => !finished || current.length === 0);
};

/**
 * The migrations that would run beside the restored release, although they belong to a later one.
 * @param others the migrations of that release, and the services that it lacks
 */
export const pendingMigrations = (tx: ReadTx, restored: Release, others: readonly Service[]): Service[] => {
  const versions = new Map(restored.services.map(({ serviceId, specVersion }) => [serviceId, specVersion]));
  return others.filter(
    (service) =>
      mayBeMigration(service.spec!) && versions.get(service.id) !== service.specVersion && isPending(tx, service),
  );
};

/**
 * Names each migration that later releases have run.
 * @param history newest first, down to the restored release
 * @param present the ids of the services that are migrations now
 */
export const migrationWarnings = (
  tx: ReadTx,
  history: readonly Release[],
  present: ReadonlySet<string>,
  pending: readonly Service[],
): string[] => {
  const runs = history.slice(0, -1).flatMap(({ number, services, rollbackTo }, age) => {
    if (rollbackTo !== 0) return [];
    const versions = new Map(history[age + 1]!.services.map(({ serviceId, specVersion }) => [serviceId, specVersion]));
    return services
      .filter(
        (one) => (one.isMigration || present.has(one.serviceId)) && versions.get(one.serviceId) !== one.specVersion,
      )
      .filter((one) => !pending.some(({ id, specVersion }) => id === one.serviceId && specVersion === one.specVersion))
      .map(({ revisionId }) => ({ name: specName(tx.get("revision", revisionId)?.spec), number }));
  });
  const ran = [...Map.groupBy(runs.reverse(), ({ name }) => name)].map(([name, own]) => {
    const numbers = `${own.length === 1 ? "release" : "releases"} ${own.map(({ number }) => number).join(", ")}`;
    return `migration ${name} ran since, with ${numbers}. The rollback does not undo that, and runs no migration`;
  });
  const stopped = pending.map(
    (service) => `migration ${objectName(service)} has not completed, and gets no task until it is deployed again`,
  );
  return [...ran, ...stopped];
};
