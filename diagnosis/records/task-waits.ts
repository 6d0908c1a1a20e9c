// What a task waits for, and what goes wrong in it while it has not ended.

import { HealthState, type Task, TaskState } from "#proto/gen/types.ts";
import {
  changedAt,
  hasEnded,
  isAssigned,
  isLive,
  isRevocable,
  isStoppedForBackup,
  observed,
  statusTime,
} from "#proto/model/task.ts";
import { withoutTaskPrefix } from "#proto/model/task-error.ts";
import { filesErrorOf } from "#proto/model/task-files.ts";
import { checkText, failedCheck, isUnpacking, progressOf } from "#proto/model/task-progress.ts";

/** The default of both the time to drain and the grace period. */
const DEFAULT_STOP_MS = 10_000;

const isChecked = ({ status }: Task): boolean => status?.health?.state === HealthState.HEALTH_STARTING;

const isAtRest = (task: Task): boolean => isStoppedForBackup(task.status) && observed(task) === TaskState.TASK_ACCEPTED;

const stepText = (task: Task): string => {
  const state = observed(task);
  if (!isAssigned(task)) return state === TaskState.TASK_NEW ? "it has no addresses yet" : "no node was chosen yet";
  if (isAtRest(task)) return "its volume is being saved";
  if (state === TaskState.TASK_ASSIGNED) return "its node has not accepted it yet";
  if (state === TaskState.TASK_READY && task.desiredState === state)
    return "it waits for its restart delay, or for the previous task to stop";
  if (state < TaskState.TASK_STARTING) return "its node prepares its image, networks and volumes";
  if (isChecked(task)) return "its health check has not succeeded yet";
  const hasHooksLeft = task.status!.postStart.length < (task.spec?.container?.postStart.length ?? 0);
  return hasHooksLeft && task.status!.pid > 0 ? "a post_start hook has not ended" : "its node starts it";
};

/** Waits that end by themselves. If the previous task does not stop, that has a finding of its own. */
const isBounded = (task: Task): boolean => {
  const { status, desiredState } = task;
  const isHeldBack = status?.state === TaskState.TASK_READY && desiredState === TaskState.TASK_READY;
  return !status?.error && (isHeldBack || isAtRest(task) || isChecked(task) || isUnpacking(status?.transfer));
};

const waitOf = (task: Task) => {
  // A transfer is only reported when it has made progress.
  const progressAt = task.status?.transfer ? changedAt(task) : statusTime(task);
  return {
    text: withoutTaskPrefix(task.status?.error) || (progressOf(task) ?? stepText(task)),
    since: Math.max(progressAt, task.startAfter),
    isBounded: isBounded(task),
    ...(isUnpacking(task.status?.transfer) && { busySince: progressAt }),
    ...(isChecked(task) && !isAtRest(task) && { busySince: task.status!.startedAt }),
  };
};

const stopsBy = (task: Task): number => {
  const { spec, stop, status } = task;
  const graceMs = stop?.graceMs ?? spec?.container?.stopGraceMs ?? DEFAULT_STOP_MS;
  // An error means that the node has tried already.
  return changedAt(task) + (status?.error ? 0 : (spec?.drainMs ?? DEFAULT_STOP_MS) + graceMs);
};

/** Work on a volume closes all nodes to the replacements of its tasks, so no filter of the scheduler has rejected one. */
const isFenced = ({ createReason, replacesRunning, holdsBudget, status }: Task): boolean => {
  const isPlanned = createReason !== undefined && Boolean(replacesRunning || holdsBudget);
  return isPlanned && status?.state === TaskState.TASK_PENDING && status.errorInfo?.args.filter === undefined;
};

export const waitsOf = (task: Task) => {
  const { status, spec, desiredState } = task;
  const failed = failedCheck(task);
  const isStopping =
    desiredState >= TaskState.TASK_SHUTDOWN && isAssigned(task) && !hasEnded(task) && !isRevocable(task);
  return {
    /**
     * Set until it runs. `isBounded`: the wait ends by itself. `since` is the last progress, and `busySince` the beginning of
     * the unpacking or of the start period, in ms.
     */
    ...(observed(task) < TaskState.TASK_RUNNING && { wait: waitOf(task) }),
    /** Set while its container runs and its health checks fail. `since` is in ms. */
    ...(failed && { failingCheck: { output: checkText(failed), since: status!.health!.failingSince! } }),
    /** Its processes that the kernel has killed. `lastAt` is in ms. `memoryLimit` is in bytes, or 0. */
    ...(status?.oomKills && { oomKills: { ...status.oomKills, memoryLimit: spec?.limits?.memoryBytes ?? 0 } }),
    /** Set while it keeps former secrets or configs. `since` is in ms. */
    ...(filesErrorOf(task) && { staleFiles: { error: status!.files!.error, since: changedAt(task) } }),
    /** Set while it has no node because its volume is being moved, saved or restored. */
    ...(isFenced(task) && { isFenced: true }),
    /** Set while a planned change may not stop it yet. */
    ...(task.budgetWait && isLive(task) && { budgetWait: task.budgetWait }),
    /** ms; set while it is being stopped: when its time to drain and its grace period are over */
    ...(isStopping && { stopsBy: stopsBy(task) }),
  };
};
