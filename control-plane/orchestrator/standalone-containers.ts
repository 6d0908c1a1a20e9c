// Standalone containers are tasks without a service. They are never replaced or moved.

import { TaskState } from "#proto/gen/types.ts";
import { isAutoRemoved } from "#proto/model/container.ts";
import { hasEnded } from "#proto/model/task.ts";
import { changeTask, endTask } from "./apply.ts";
import type { TaskPass } from "./pass.ts";

/** Marks ended containers as complete, and removes those that were started with `--rm`. */
export const cleanUpContainers = ({ tx, tasks, isFull }: TaskPass): void => {
  for (const task of tasks()) {
    if (isFull()) return;
    if (!hasEnded(task)) continue;
    // Its node keeps the log for clients that still read it.
    if (isAutoRemoved(task)) changeTask(tx, { kind: "delete", task });
    else endTask(tx, task, TaskState.TASK_COMPLETE);
  }
};
