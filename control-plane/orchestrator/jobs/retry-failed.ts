// Lets a user repeat what has failed for good, such as a migration, without replacing the tasks that run or have succeeded.

import { hasFailed } from "#control-plane/orchestrator/rollout/dependencies.ts";
import { slotsOf } from "#control-plane/orchestrator/slot.ts";
import type { Tx } from "#control-plane/state/types.ts";
import { type Service, TaskState } from "#proto/gen/types.ts";
import { hasEnded } from "#proto/model/task.ts";
import { endTask } from "../apply.ts";

/** Removes the tasks of the failed slots, which then get new ones. Returns whether there were any. Scheduled jobs have their next run. */
export const retryFailed = (tx: Tx, service: Service): boolean => {
  if (service.runs !== undefined) return false;
  const slots = [...slotsOf({ tx, service }, tx.tasksOfService(service.id)).values()];
  const tasks = slots.flatMap((slot) => (hasFailed(slot) && slot.tasks.every(hasEnded) ? slot.tasks : []));
  for (const task of tasks)
    endTask(tx, task, TaskState.TASK_REMOVE, { code: "retry", text: "the stack was deployed again" });
  return tasks.length > 0;
};
