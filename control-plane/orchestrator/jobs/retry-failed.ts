// Lets a user repeat what has failed for good, such as a migration, without replacing the tasks that run or have succeeded.

import { hasFailed } from "#control-plane/orchestrator/rollout/dependencies.ts";
import { isCurrent, isFinal, RETRIED, runsOnce, type Slot, slotsOf } from "#control-plane/orchestrator/slot.ts";
import type { Tx } from "#control-plane/state/types.ts";
import type { Service } from "#proto/gen/types.ts";
import { isSkipped } from "#proto/model/service.ts";
import { hasEnded } from "#proto/model/task.ts";
import { changeTask } from "../apply.ts";
import { isOneShot } from "../rollout/one-shot.ts";
import { amend, stop } from "../steps.ts";

/** Turns the tasks of failed slots into history, so that these get new ones. Returns whether there were any. Scheduled jobs have their next run. */
export const retryFailed = (tx: Tx, service: Service): boolean => {
  if (service.runs !== undefined || isSkipped(service)) return false;
  const slots = [...slotsOf({ tx, service }, tx.tasksOfService(service.id)).values()];
  const hasPolicyNow = ({ current }: Slot): boolean =>
    !service.mayComplete && current.some((task) => isOneShot(task) && isFinal(task));
  const failed = slots.filter((slot) => (hasFailed(slot) || hasPolicyNow(slot)) && slot.tasks.every(hasEnded));
  for (const task of failed.flatMap(({ current, tasks }) => [...current, ...tasks.filter(isFinal)])) {
    changeTask(tx, amend(task, { stopReason: RETRIED }));
    changeTask(tx, stop(task, RETRIED));
  }
  return failed.length > 0;
};

/** An update can return to a spec with which a job has run. That run no longer counts, because a later one may have undone it. */
export const discountEarlierRuns = (tx: Tx, service: Service): void => {
  if (service.runs !== undefined || !runsOnce(service.spec?.task)) return;
  const stopReason = { ...RETRIED, text: "the service was updated" };
  const earlier = tx.tasksOfService(service.id).filter((task) => task.specVersion < service.specVersion);
  for (const task of earlier)
    if (hasEnded(task) && !isFinal(task) && isCurrent({ tx, service }, task))
      changeTask(tx, amend(task, { stopReason }));
};
