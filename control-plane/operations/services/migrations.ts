import { abandonMigration, resumeMigration } from "#control-plane/orchestrator/rollout/abandoned-migrations.ts";
import { isForcedAgain } from "#control-plane/orchestrator/rollout/dependencies.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { type Service, TaskState } from "#proto/gen/types.ts";
import { isScaledToZero } from "#proto/model/revision.ts";
import { isJob, isSkipped, mayBeMigration } from "#proto/model/service.ts";
import { isLive, isRunning, observed } from "#proto/model/task.ts";

export const hasRunningTask = (tx: ReadTx, serviceId: string): boolean =>
  tx.tasksOfService(serviceId).some((task) => isLive(task) && isRunning(task));

/**
 * Whether the service does its work once for each version. Servers may have the same restart conditions, so a service that is
 * no job must have shown it by completing.
 * @param hasCompleted it has done so in tasks that may be gone
 */
export const isMigration = (tx: ReadTx, service: Service, hasCompleted = false): boolean => {
  const { id, spec } = service;
  if (isSkipped(service)) return true;
  if (isJob(spec)) return spec!.schedule === undefined;
  if (!mayBeMigration(spec!)) return false;
  if (hasRunningTask(tx, id)) return false;
  return hasCompleted || tx.tasksOfService(id).some((task) => observed(task) === TaskState.TASK_COMPLETE);
};

type Change = {
  readonly rollback: boolean;
  readonly isDeployment?: boolean | undefined;
  readonly isOtherRelease: boolean;
};

/** Records in the updates that wait for a migration whether a change has given it up, or has replaced it. */
export const recordForDependents = (tx: Tx, before: Service, after: Service, change: Change): void => {
  if (!mayBeMigration(before.spec!)) return;
  const isOtherVersion = after.specVersion !== before.specVersion;
  if (change.rollback && isOtherVersion) abandonMigration(tx, before, "rollback");
  else if (isScaledToZero(after.spec!) && !change.isDeployment) abandonMigration(tx, before, "scale");
  else if (change.isOtherRelease && !change.rollback && !isForcedAgain(after)) resumeMigration(tx, after);
  else if (isScaledToZero(before.spec!)) resumeMigration(tx, after, "scale");
};
