// Standalone containers are tasks without a service. They are never replaced or moved.

import type { Tx } from "#control-plane/state/types.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { isAutoRemoved } from "#proto/model/container.ts";
import { hasEnded } from "#proto/model/task.ts";
import { changeTask, endTask } from "./apply.ts";
import type { TaskPass } from "./pass.ts";

/** Ends a container of `service run`. */
export const revoke = (tx: Tx, task: Task): void =>
  endTask(tx, task, TaskState.TASK_REMOVE, { code: "removed", text: "its user has lost access" });

const endWithUser = ({ tx, ctx, wake }: TaskPass, task: Task, userId: string): void => {
  const expiresAt = tx.get("user", userId)?.expiresAt ?? ctx.now;
  if (expiresAt > ctx.now) wake(expiresAt);
  else if (expiresAt !== 0) revoke(tx, task);
};

/** Marks ended containers as complete, and removes those that were started with `--rm` or whose user's token has expired. */
export const cleanUpContainers = (pass: TaskPass): void => {
  const { tx, tasks, isFull } = pass;
  for (const task of tasks()) {
    if (isFull()) return;
    if (task.userId && !hasEnded(task)) endWithUser(pass, task, task.userId);
    if (!hasEnded(task)) continue;
    // Its node keeps the log for clients that still read it.
    if (isAutoRemoved(task)) changeTask(tx, { kind: "delete", task });
    else endTask(tx, task, TaskState.TASK_COMPLETE);
  }
};
