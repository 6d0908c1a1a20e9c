// A rollback gives a migration its earlier spec back, but must not run it. That version counts as completed.

import { type TaskReason, TaskState } from "#proto/gen/types.ts";
import { isDrained, isLost } from "#proto/model/node.ts";
import { isRunning } from "#proto/model/task.ts";
import type { View } from "../pass.ts";
import { type SlotPlan, stop } from "../steps.ts";

const SKIPPED: TaskReason = { code: "rollback", text: "the migration was rolled back" };

/** Turns the tasks into history. One that runs may finish, because half a migration is worse than a whole one. */
export function* endSkipped({ tx, tasks }: View): Iterable<SlotPlan> {
  for (const task of tasks()) {
    const node = tx.get("node", task.nodeId);
    const mayFinish = isRunning(task) && node !== undefined && !isLost(node) && !isDrained(node);
    if (!mayFinish && task.desiredState < TaskState.TASK_SHUTDOWN) yield [task.slot, [stop(task, SKIPPED)]];
  }
}
