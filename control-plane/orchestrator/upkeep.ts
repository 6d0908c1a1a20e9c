// The steps that follow every plan of a slot: starting its new task, and recording since when it does not serve.

import { removedSecretOf, withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import { type Task, type TaskReason, TaskState, UpdateOrder } from "#proto/gen/types.ts";
import { isRouted } from "#proto/model/route.ts";
import { isAssigned, isStoppedForBackup, observed } from "#proto/model/task.ts";
import { orderOf } from "#specs/update-policy.ts";
import { provenAt } from "./absence.ts";
import type { ClassifiedSlot } from "./classify.ts";
import type { View } from "./pass.ts";
import { hasPendingRetry } from "./rollout/dependencies.ts";
import { updateConfigOf } from "./rollout/status.ts";
import { runsOnce } from "./slot.ts";
import { amend, create, NO_STEPS, type Step, stop } from "./steps.ts";

const FORMER_SECRET: TaskReason = { code: "secret", text: "it was prepared with a former version of a secret" };

const hasValidSecrets = ({ tx, service }: View, { spec }: Task): boolean =>
  withPresentSecrets(tx, spec) === spec && removedSecretOf(tx, spec, service.spec?.task) === undefined;

/** Replaces a task that has not started by one with the present secrets. The write causes another run. */
const renew = (task: Task): readonly Step[] => {
  const { createReason, replacesRunning, holdsBudget, downSince, fixedNodeId, moveTo } = task;
  return [
    stop(task, FORMER_SECRET, TaskState.TASK_REMOVE),
    create(createReason, { from: task, replacesRunning, holdsBudget, downSince, fixedNodeId, moveTo }),
  ];
};

/** A pull can take minutes. The node may have started the task since its last report, so work that is done once is left alone. */
const isStillPrepared = (slot: ClassifiedSlot, task: Task): boolean =>
  observed(task) === TaskState.TASK_PREPARING &&
  slot.starting.includes(task) &&
  !isStoppedForBackup(task.status) &&
  !task.serviceTraits?.isJob &&
  !runsOnce(task.spec);

/** A task behind a route may take long to finish its requests. If tasks overlap anyway, it delays no release and no rollback. */
const startsBeside = ({ service }: View, { working }: ClassifiedSlot): boolean =>
  working.length > 0 && isRouted(service) && orderOf(service, updateConfigOf(service)) === UpdateOrder.START_FIRST;

/** A task may start once its delay is over, and all earlier tasks of its slot have ended or were abandoned. */
export const planStart = (view: View, slot: ClassifiedSlot, task: Task): readonly Step[] => {
  if (task.desiredState === TaskState.TASK_RUNNING)
    return isStillPrepared(slot, task) && !hasValidSecrets(view, task) ? renew(task) : NO_STEPS;
  if (slot.leaving.length > 0 && !startsBeside(view, slot)) return NO_STEPS;
  if (view.service.waitsFor !== "" && hasPendingRetry(view.tx, view.service, [task])) return NO_STEPS;
  if (task.startAfter > view.ctx.now) {
    view.wake(task.startAfter);
    return NO_STEPS;
  }
  if (isAssigned(task) && !hasValidSecrets(view, task)) return renew(task);
  return [amend(task, { desiredState: TaskState.TASK_RUNNING })];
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
