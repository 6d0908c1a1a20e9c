// The steps that follow every plan of a slot: starting its new task, and recording since when it does not serve.

import { removedSecretOf, withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import { type Task, type TaskReason, TaskState } from "#proto/gen/types.ts";
import { isAssigned } from "#proto/model/task.ts";
import { provenAt } from "./absence.ts";
import type { ClassifiedSlot } from "./classify.ts";
import type { View } from "./pass.ts";
import { amend, create, NO_STEPS, type Step, stop } from "./steps.ts";

const FORMER_SECRET: TaskReason = { code: "secret", text: "it was prepared with a former version of a secret" };

/** A task may start once its delay is over, and all earlier tasks of its slot have ended or were abandoned. */
export const planStart = ({ tx, ctx, service, wake }: View, slot: ClassifiedSlot, task: Task): readonly Step[] => {
  if (task.desiredState === TaskState.TASK_RUNNING || slot.leaving.length > 0) return NO_STEPS;
  if (task.startAfter > ctx.now) {
    wake(task.startAfter);
    return NO_STEPS;
  }
  const hasValidSecrets =
    withPresentSecrets(tx, task.spec) === task.spec && removedSecretOf(tx, task.spec, service.spec?.task) === undefined;
  if (!isAssigned(task) || hasValidSecrets) return [amend(task, { desiredState: TaskState.TASK_RUNNING })];
  // The write causes another run.
  const { createReason, replacesRunning, holdsBudget, downSince, fixedNodeId, moveTo } = task;
  return [
    stop(task, FORMER_SECRET, TaskState.TASK_REMOVE),
    create(createReason, { from: task, replacesRunning, holdsBudget, downSince, fixedNodeId, moveTo }),
  ];
};

/** Restarts begin a downtime too (reasons/restart.ts). It ends when a task has passed its probation. */
export const planDowntime = ({ service, ctx, wake }: View, slot: ClassifiedSlot, task: Task): readonly Step[] => {
  if (task.downSince === undefined)
    return slot.unhealthy.includes(task) ? [amend(task, { downSince: ctx.now })] : NO_STEPS;
  if (!slot.working.includes(task)) return NO_STEPS;
  const at = provenAt(service, task);
  if (at <= ctx.now) return [amend(task, { downSince: undefined })];
  wake(at);
  return NO_STEPS;
};
