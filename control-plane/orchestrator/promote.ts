// Sets the desired state of waiting tasks to RUNNING. A task may start once its delay is over and all earlier tasks of
// its slot have ended. A lost node can't report the end of a task, so tasks on lost nodes don't block the slot.

import { withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import { TaskState } from "#proto/gen/types.ts";
import { isAssigned, isLeaving, isLive } from "#proto/model/task.ts";
import { isGivenUp } from "./needs-patience.ts";
import type { Pass } from "./pass.ts";
import { createTask, endTask } from "./write-task.ts";

export const promote = ({ tx, ctx, service, tasks, isFull, wake }: Pass): void => {
  const all = tasks();
  const blocked = new Set<number>();
  for (const task of all) if (isLeaving(task) && !isGivenUp(tx, task)) blocked.add(task.slot);
  for (const task of all) {
    // Tasks that this run has already written cost no additional write.
    if (isFull() && !tx.isWritten("task", task.id)) continue;
    if (!isLive(task) || task.desiredState === TaskState.TASK_RUNNING || blocked.has(task.slot)) continue;
    if (task.startAfter > ctx.now) wake(task.startAfter);
    else if (!isAssigned(task) || withPresentSecrets(tx, task.spec) === task.spec)
      tx.put("task", { ...task, desiredState: TaskState.TASK_RUNNING });
    else {
      // Its container was prepared with a former secret. The write causes another run.
      endTask(tx, task, TaskState.TASK_REMOVE);
      const { replacesRunning, fixedNodeId, moveTo } = task;
      createTask(tx, ctx, service, task.slot, { from: task, replacesRunning, fixedNodeId, moveTo });
    }
  }
};
