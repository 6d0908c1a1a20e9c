// Compares what an agent finds after its restart. The saved view is written with a delay, and a power loss can cut off the
// newest records of a task. So either may be the older one.

import { isResumable } from "#node-agent/tasks/steps/local-restart.ts";
import { isRestarted } from "#node-agent/tasks/steps/restart.ts";
import { type Task, TaskState, type TaskStatus } from "#proto/gen/types.ts";
import { isStandalone } from "#proto/model/task.ts";

/** Returns the one with the later decision of the managers. */
export const newerTask = (recorded: Task, saved: Task | undefined): Task => {
  if (saved === undefined) return recorded;
  const lead =
    (recorded.meta?.version ?? 0) - (saved.meta?.version ?? 0) ||
    recorded.run - saved.run ||
    recorded.desiredState - saved.desiredState;
  return lead > 0 ? recorded : saved;
};

/** Whether the managers know of a start or an end that the node's record lacks. */
export const isAhead = (known: TaskStatus, recorded: TaskStatus): boolean =>
  known.state >= TaskState.TASK_STARTING &&
  known.state !== TaskState.TASK_ORPHANED &&
  (known.run - recorded.run || known.restarts - recorded.restarts || known.state - recorded.state) > 0;

/** Whether the task would be started again after a power loss, so that it does not matter whether it has run before. */
export const isRepeatable = (task: Task): boolean =>
  isStandalone(task) ? isRestarted(task.spec?.restart, 1, 0) : isResumable(task);
