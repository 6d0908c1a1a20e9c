// Decides which tasks of services the agent restarts itself while no manager answers. The managers may be alive behind a
// partition, and may have replaced the task. So only tasks are restarted of which two can run for a while.

import { type Mount, type RestartAttempts, RestartCondition, type Task } from "#proto/gen/types.ts";
import { countedAttempts, mayRestart, withAnotherAttempt } from "#proto/model/restart-attempts.ts";
import { hasPinnedAddress, isStandalone } from "#proto/model/task.ts";

/** Keeps a container that ends immediately from using a whole CPU. */
const MIN_DELAY_MS = 100;

export type End = "success" | "failure" | "node restart";

export type Circumstances = {
  readonly end: End;
  /** Time of day in ms. */
  readonly now: number;
  /** The node has the task's secrets and configs, which are only kept in memory. */
  readonly hasFiles: boolean;
  /** This node is the only manager of its cluster, so nobody can have replaced the task. */
  readonly isOnlyManager: boolean;
};

/** A task that has run since before 0.4.0 may have no traits. Jobs can't have the condition `any`. */
const mayBeJob = ({ serviceTraits, spec }: Task): boolean =>
  serviceTraits?.isJob ?? spec?.restart?.condition === RestartCondition.RESTART_ON_FAILURE;

/** Whether the task may outlast a restart of its node. A job could run twice, so only the managers repeat it. */
export const isResumable = (task: Task): boolean =>
  !isStandalone(task) && !mayBeJob(task) && mayRestart(task, false, 0);

/** The replacement of a task with such a volume may run on any node. That of a task with a local volume waits for this one. */
const isSharedForWriting = ({ type, readOnly, driverOpts }: Mount): boolean =>
  type === "volume" && !readOnly && Object.keys(driverOpts).length > 0 && driverOpts.type !== "tmpfs";

/**
 * The managers give a pinned address to another task only when the node was removed or has been down for a day. A task that has
 * just crashed was using it anyway, but a node that boots may have been away for any time.
 */
const mayConflict = (task: Task, end: End): boolean =>
  (task.spec?.container?.mounts.some(isSharedForWriting) ?? false) ||
  (end === "node restart" && hasPinnedAddress(task));

/** Whether a task may have its first start by a saved view. The managers may have replaced it since. */
export const mayStartFromSavedView = (task: Task, isOnlyManager: boolean): boolean =>
  isStandalone(task) || (isResumable(task) && (isOnlyManager || !mayConflict(task, "node restart")));

/** @param task with the status that this node has recorded */
export const mayRestartLocally = (task: Task, { end, now, hasFiles, isOnlyManager }: Circumstances): boolean => {
  if (!isResumable(task) || !hasFiles) return false;
  if (mayConflict(task, end) && !isOnlyManager) return false;
  return end === "node restart" || mayRestart(task, end === "success", countedAttempts(task, now).count);
};

export type LocalRestart = { readonly delayMs: number; readonly attempts: RestartAttempts };

/**
 * The restart of a node uses up no attempt, and needs no delay.
 * @param endedAt when the container has ended, as time of day in ms
 */
export const localRestart = (task: Task, end: End, endedAt: number, now: number): LocalRestart => {
  const attempts = countedAttempts(task, now);
  if (end === "node restart") return { delayMs: 0, attempts };
  const leftMs = (task.spec?.restart?.delayMs ?? 0) - Math.max(now - endedAt, 0);
  return { delayMs: Math.max(leftMs, MIN_DELAY_MS), attempts: withAnotherAttempt(attempts, now) };
};
