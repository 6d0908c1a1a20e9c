// Records in migrations that a restore has taken their work away, so that deployments can say so.

import { sameData } from "#base/same-data.ts";
import { isMigration } from "#control-plane/orchestrator/rollout/migrations.ts";
import { slotsOf } from "#control-plane/orchestrator/slot.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { type Service, TaskState, type VolumeRestore } from "#proto/gen/types.ts";
import { stackOf } from "#proto/model/object-names.ts";
import { observed, statusTime } from "#proto/model/task.ts";
import { undoneBy } from "#proto/model/undone-migration.ts";

/** Whether it mounts the volume, or depends on one of its `users`. Without dependencies, it may work on any of its stack. */
const mayChangeData = (tx: ReadTx, migration: Service, users: ReadonlySet<string>): boolean => {
  if (migration.spec!.dependsOn.length === 0) return true;
  const reached = new Map([[migration.id, migration]]);
  // The loop also visits the services that it adds.
  for (const { spec } of reached.values())
    for (const other of spec!.dependsOn.flatMap(({ service }) => tx.serviceByName(service) ?? []))
      reached.set(other.id, other);
  return reached.keys().some((id) => users.has(id));
};

/** In ms. 0 if its present version has not completed. */
const completedAt = (tx: ReadTx, service: Service): number =>
  slotsOf({ tx, service }, tx.tasksOfService(service.id))
    .values()
    .flatMap(({ current }) => current)
    .filter((task) => observed(task) === TaskState.TASK_COMPLETE)
    .reduce((latest, task) => Math.max(latest, statusTime(task)), 0);

/** Call this when the restored files take effect. @param users the services that mount the volume */
export const noteUndoneMigrations = (tx: Tx, restore: VolumeRestore, users: readonly Service[]): void => {
  const { series, snapshotAt, meta } = restore;
  // Nothing says whether the snapshot is older than a migration.
  if (!snapshotAt) return;
  const userIds = new Set(users.map(({ id }) => id));
  const stacks = new Set(users.map(stackOf).filter(Boolean));
  const neighbours = [...stacks].flatMap((stack) => tx.servicesOfStack(stack).map(({ id }) => id));
  for (const id of new Set([...userIds, ...neighbours])) {
    const service = tx.get("service", id)!;
    if (!isMigration(tx, service) || !mayChangeData(tx, service, userIds)) continue;
    const { [series]: undoneAt, ...restoredAt }: Record<string, number> = undoneBy(service);
    // The snapshots since an earlier restore lack the migration too.
    const isUndone = snapshotAt < completedAt(tx, service) || (undoneAt !== undefined && snapshotAt > undoneAt);
    if (isUndone) restoredAt[series] = undoneAt ?? meta?.createdAt ?? snapshotAt;
    if (!sameData(restoredAt, undoneBy(service)))
      tx.put("service", { ...service, undone: { specVersion: service.specVersion, restoredAt } });
  }
};
