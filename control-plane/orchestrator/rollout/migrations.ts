// A migration is a step of a release: it runs once for each revision, and its last task in each slot records the result.
// No rollback and no rotation runs it.

import { sameData } from "#base/same-data.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Service, type Task, TaskState, UpdateState } from "#proto/gen/types.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { stableRevisionOf } from "#proto/model/revision.ts";
import { isJob, isRollback, isSkipped, isUnfinished, mayBeMigration } from "#proto/model/service.ts";
import { isLive, isRunning, observed } from "#proto/model/task.ts";
import { wantedSlots } from "../modes.ts";
import { type Slot, slotsOf } from "../slot.ts";

/** For a version that needs no change of a dependency any more. See awaited-changes.ts. */
export const NO_WAITS = { awaited: undefined, abandonedMigrations: undefined } as const;

const isComplete = (task: Task): boolean => observed(task) === TaskState.TASK_COMPLETE;

export const hasSucceeded = (slot: Slot): boolean => slot.current.some(isComplete);

export const hasCompleted = (tx: ReadTx, service: Service): boolean => {
  if (isSkipped(service)) return true;
  const tasks = tx.tasksOfService(service.id);
  if (service.runs !== undefined || !tasks.some(isComplete)) return false;
  const slots = [...slotsOf({ tx, service }, tasks).values()];
  return slots.filter(hasSucceeded).length >= Math.max(1, wantedSlots(tx, service, slots));
};

export const hasRunningTask = (tx: ReadTx, serviceId: string): boolean =>
  tx.tasksOfService(serviceId).some((task) => isLive(task) && isRunning(task));

const isExpectedToComplete = (tx: ReadTx, service: Service): boolean => {
  const dependencies = tx.servicesOfStack(stackOf(service)).flatMap((other) => other.spec!.dependsOn);
  return dependencies.some(({ service: name, completed }) => completed && name === objectName(service));
};

/** The spec or a dependent service says that it is a migration. */
export const isDeclaredMigration = (tx: ReadTx, service: Service): boolean =>
  isJob(service.spec)
    ? service.spec!.schedule === undefined
    : mayBeMigration(service.spec!) && isExpectedToComplete(tx, service);

/** Its tasks are not started again after they have succeeded. */
export const mayEnd = (service: Service): boolean => mayBeMigration(service.spec!) || service.mayComplete === true;

/**
 * Servers may have the same restart conditions, so any other service counts only while no task runs, and if its present or its
 * stable revision has completed. A server may also exit with 0 when it gets a wrong secret.
 * @param hasEverCompleted it has done so in tasks that may be gone
 */
export const isMigration = (tx: ReadTx, service: Service, hasEverCompleted = false): boolean => {
  if (isSkipped(service) || isDeclaredMigration(tx, service)) return true;
  if (!mayEnd(service) || hasRunningTask(tx, service.id) || isUnfinished(service.rotation?.status)) return false;
  const hasEnded = (): boolean => hasCompleted(tx, service) && !tx.tasksOfService(service.id).some(isLive);
  return hasEverCompleted || stableRevisionOf(service)?.isMigration === true || hasEnded();
};

/** Like `isMigration`, but without what the tasks of the present revision have done. */
export const isKnownMigration = (tx: ReadTx, service: Service): boolean =>
  isDeclaredMigration(tx, service) ||
  (mayBeMigration(service.spec!) && stableRevisionOf(service)?.isMigration === true);

/** A user has asked to run the same version again, so that run is no part of a release. */
export const isForcedAgain = ({ spec, previousSpec }: Service): boolean => {
  const [task, before] = [spec!.task!, previousSpec?.task];
  if (before === undefined || task.forceUpdate <= before.forceUpdate) return false;
  return sameData({ ...task, forceUpdate: before.forceUpdate }, before);
};

/** The migration with a version that gets no tasks, and counts as completed. */
export const skipped = (service: Service): Service => {
  const status = service.updateStatus;
  const updateStatus =
    status && isRollback(status.state)
      ? { ...status, state: UpdateState.UPDATE_ROLLBACK_COMPLETED, completedAt: status.startedAt }
      : undefined;
  const idle = { ...NO_WAITS, previousSpec: undefined, waitsFor: "", blocked: false };
  return { ...service, ...idle, skippedVersion: service.specVersion, updateStatus };
};

/** What any rollback does besides restoring the spec. A service that has never had a task still needs its migrations. */
export const afterRollback = (tx: ReadTx, before: Service, after: Service): Service => {
  const isOtherVersion = after.specVersion !== before.specVersion;
  // A server may exit with 0 in a bad release, so only what was known of the former version counts.
  const hasDoneItsWork = mayEnd(after) && before.updateStatus?.stable?.isMigration === true;
  if (isOtherVersion && (hasDoneItsWork || isDeclaredMigration(tx, after))) return skipped(after);
  return tx.tasksOfService(after.id).length > 0 ? { ...after, ...NO_WAITS } : after;
};

export const notRunWarning = (service: Service, change: string): string => {
  const name = objectName(service);
  return `a ${change} does not run migration ${name}. If it must run: tsctl service update --force ${name}`;
};

/** For a service that was just rolled back. */
export const skippedRunWarnings = (service: Service): string[] =>
  isSkipped(service) ? [notRunWarning(service, "rollback")] : [];
