// Replaces tasks that ended by themselves, and tasks whose node was lost. That takes nothing away from the service, so it does not
// ask the budget. A replacement keeps the spec of the old task: only an update moves tasks to a new one.

import { backoffMs } from "#base/backoff.ts";
import { type Task, type TaskReason, TaskState, UpdateState } from "#proto/gen/types.ts";
import { isDrained } from "#proto/model/node.ts";
import { countedAttempts, mayRestart, withAnotherAttempt } from "#proto/model/restart-attempts.ts";
import { isJob } from "#proto/model/service.ts";
import { byAge, createdAt, hasEnded, isRebalanced, observed } from "#proto/model/task.ts";
import { taskErrorArgs } from "#proto/model/task-error.ts";
import { isRespread } from "../balance/move-reasons.ts";
import type { ClassifiedSlot } from "../classify.ts";
import type { View } from "../pass.ts";
import { completesService, ONE_SHOT } from "../rollout/one-shot.ts";
import { isStartFirst, updateStateOf } from "../rollout/status.ts";
import { runsOnce } from "../slot.ts";
import { abandon, create, nodeReason, type SlotPlan, type Step, stop } from "../steps.ts";
import { successorElsewhere } from "./wish.ts";

/** The restart delay grows up to this time while a task is rejected again and again. */
export const MAX_BACKOFF_MS = 5 * 60_000;

/** The reasons for the end of a task, and for its replacement. */
const reasonsOf = ({ status }: Task): Record<"ended" | "restarted", TaskReason> => {
  const what = taskErrorArgs(status?.errorInfo, "unhealthy") ? "was unhealthy" : "ended by itself";
  return {
    ended: { code: "ended", text: `it ${what}` },
    restarted: { code: "restart", text: `the former task ${what}` },
  };
};

/** `old` only runs until a replacement of `task` does. After a paused update the old task stays. */
const yieldsTo = ({ tx, service }: View, slot: ClassifiedSlot, old: Task, task: Task): boolean => {
  if (slot.held.includes(old)) return true;
  if (!(isStartFirst(service) || isRespread(old)) || slot.stuck.includes(old)) return false;
  if (isRebalanced(old) || isDrained(tx.get("node", old.nodeId))) return true;
  const isUpdated = updateStateOf(service) === UpdateState.UPDATE_UPDATING;
  return isUpdated && slot.current.includes(task) && !slot.current.includes(old);
};

/** No replacement is needed if the slot has another task that stays, or whose own replacement is still to be decided. */
const isNeeded = (view: View, slot: ClassifiedSlot, task: Task): boolean =>
  slot.live.every((other) => other === task || (!slot.lost.includes(other) && yieldsTo(view, slot, other, task)));

/**
 * The number of tasks of the slot that were rejected one after another before this one. A preparation fails for
 * reasons that last, such as a registry that does not answer, so the delay doubles with each.
 */
const rejectionsBefore = (task: Task, members: readonly Task[]): number => {
  const isRejected = (member: Task): boolean => observed(member) === TaskState.TASK_REJECTED;
  if (!isRejected(task)) return 0;
  const earlier = members.filter((other) => other !== task && createdAt(other) <= createdAt(task)).sort(byAge);
  const last = earlier.findIndex((other) => !isRejected(other));
  return last < 0 ? earlier.length : last;
};

const afterEnd = (view: View, slot: ClassifiedSlot, task: Task): Step[] => {
  const { now } = view.ctx;
  const attempts = countedAttempts(task, now);
  // Nobody knows how often nodes will be restarted, so that uses up no attempts.
  const isBlameless = task.status?.nodeRestarted === true;
  const { ended, restarted } = reasonsOf(task);
  const because = (usual: TaskReason): TaskReason =>
    isBlameless ? nodeReason(view.tx, task.nodeId, usual.code, "was restarted") : usual;
  if (!isNeeded(view, slot, task)) return [stop(task, because(ended))];
  if (completesService(view, task)) return [stop(task, ONE_SHOT, TaskState.TASK_COMPLETE)];
  if (!mayRestart(task, observed(task) === TaskState.TASK_COMPLETE, isBlameless ? 0 : attempts.count))
    return [stop(task, because(ended), TaskState.TASK_COMPLETE)];
  const delayMs = task.spec?.restart?.delayMs ?? 0;
  const growing = backoffMs(rejectionsBefore(task, slot.tasks), { firstMs: delayMs, longestMs: MAX_BACKOFF_MS });
  // After a failed preparation the next one must wait for the delay too.
  const wait = { startAfter: now + Math.max(delayMs, growing), ahead: observed(task) !== TaskState.TASK_REJECTED };
  const counted = isBlameless ? attempts : withAnotherAttempt(attempts, now);
  const from = { ...task, attempts: counted.count, attemptsSince: counted.since };
  const downSince = isJob(view.service.spec) ? undefined : (task.downSince ?? now);
  return [
    stop(task, because(ended)),
    create(because(restarted), { from, wait, downSince, fixedNodeId: task.fixedNodeId }),
  ];
};

/** A task with the restart condition `none` is left alone until it is orphaned, because it may still do its work. */
const afterLoss = (view: View, slot: ClassifiedSlot, task: Task): Step[] => {
  const reason = nodeReason(view.tx, task.nodeId, "node_lost", "was lost");
  const isOrphaned = hasEnded(task);
  if (runsOnce(task.spec)) return isOrphaned ? [stop(task, reason, TaskState.TASK_COMPLETE)] : [];
  const end = isOrphaned ? stop(task, reason) : abandon(task, reason);
  const successor = isNeeded(view, slot, task) ? successorElsewhere(slot, [task]) : undefined;
  return successor === undefined ? [end] : [end, create(reason, successor)];
};

/** Each plan must be applied before the next one is taken, so that a slot that has lost two tasks gets one replacement. */
export function* restart(view: View): Iterable<SlotPlan> {
  for (const { number, dead, lost } of view.slots().values()) {
    if (dead.length + lost.length === 0) continue;
    const slot = (): ClassifiedSlot => view.slots().get(number)!;
    // In both cases the oldest task gets the replacement, because its version has run before.
    for (const task of dead.toSorted(byAge).reverse()) yield [number, afterEnd(view, slot(), task)];
    for (const task of lost.toSorted(byAge)) yield [number, afterLoss(view, slot(), task)];
  }
}
