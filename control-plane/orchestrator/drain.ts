// Moves tasks to other nodes, because their own is drained or was chosen by `tsctl cluster rebalance`. The moves have the
// parallelism and order of the service's update settings. With start-first the old task keeps running until its
// replacement runs. It stays if no other node can take it, or if the replacement has used up its restart attempts. All
// this ends at the drain deadline of the node: then the tasks that it still has are stopped and replaced at once.
//
// Rebalancing writes to each task that should move where its slot should run next (`moveTo`). Nothing forces these
// moves, so a task stays where it is if the other node can't take it any more, or if its replacement fails there.

import { canMove } from "#control-plane/scheduler/replacement.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { isDrained } from "#proto/model/node.ts";
import { isGlobal } from "#proto/model/service.ts";
import { changedAt, isAssigned, isLive, isRebalanced, isRunning, isWorking } from "#proto/model/task.ts";
import type { Pass } from "./pass.ts";
import { byNumber, isCurrent, isFinal, runsOnce } from "./slot.ts";
import { isStartFirst, leavesNode, yieldsTo } from "./takeover.ts";
import { isUpdating } from "./update.ts";
import { createTask, endTask } from "./write-task.ts";

export const drain = (pass: Pass): void => {
  const isLeavingNode = (task: Task): boolean => isLive(task) && leavesNode(pass, task);
  // Tasks of a global service can't move to another node.
  if (isGlobal(pass.service.spec)) {
    for (const task of pass.tasks().filter(isLeavingNode)) endTask(pass.tx, task, TaskState.TASK_SHUTDOWN);
    return;
  }
  for (const task of pass.tasks())
    if (task.drainError && !isLeavingNode(task)) pass.tx.put("task", { ...task, drainError: undefined });
  if (!pass.tasks().some(isLeavingNode)) return;
  const slots = [...pass.slots().values()].sort(byNumber).map(({ tasks }) => tasks);
  let free = freeMoves(pass, slots);
  for (const members of slots) {
    if (pass.isFull()) return;
    const leaving = members.filter(isLeavingNode);
    if (leaving.length === 0) continue;
    const isFree = !leaving.some(isRunning) || isMoving(pass, members) || hasMoved(pass, members, leaving);
    const isDue = isFree || leaving.some((task) => isOverdue(pass, task));
    if (shouldStay(pass, members, leaving, !isDue && free > 0)) stay(pass, members, leaving);
    else if (isDue) move(pass, members, leaving);
    else if (free-- > 0 && !leaving.some((task) => waitsForImage(pass, task))) move(pass, members, leaving);
  }
};

/** Records why the image can't be had. A task with `moveTo` then waits no longer, because its host may be shutting down. */
const waitsForImage = ({ tx, imageWaits }: Pass, task: Task): boolean => {
  const wait = imageWaits?.get(task.id);
  if (wait?.error === undefined) return wait !== undefined;
  if (isRebalanced(task)) return false;
  const drainError = `it keeps running, unless you drain with --deadline 0s. ${wait.error}`;
  if (task.drainError !== drainError) tx.put("task", { ...task, drainError });
  return true;
};

/**
 * The number of slots that may start to move now. If all moved at once, the whole service could be down, so the next
 * slots wait until earlier ones run on another node.
 */
const freeMoves = (pass: Pass, slots: readonly (readonly Task[])[]): number => {
  const parallelism = pass.service.spec?.update?.parallelism ?? 1;
  if (parallelism === 0) return Number.POSITIVE_INFINITY;
  return parallelism - slots.filter((members) => isMoving(pass, members) || isSettling(pass, members)).length;
};

/** Rebalancing has moved the slot, and its new task has not run for the delay of the update settings yet. */
const isSettling = ({ service, ctx, wake }: Pass, members: readonly Task[]): boolean => {
  const delayMs = service.spec?.update?.delayMs ?? 0;
  const moved = members.find((task) => isWorking(task) && task.moveTo !== "" && task.moveTo === task.nodeId);
  if (moved === undefined || changedAt(moved) + delayMs <= ctx.now) return false;
  wake(changedAt(moved) + delayMs);
  return true;
};

/** The slot has a task that leaves its node, and the replacement does not run yet. */
const isMoving = (pass: Pass, members: readonly Task[]): boolean =>
  members.some((task) => isLive(task) && !isWorking(task)) &&
  members.some((task) => leavesNode(pass, task)) &&
  !members.some((task) => isWorking(task) && !leavesNode(pass, task));

/** The replacement runs, so that the old task can be stopped. */
const hasMoved = (pass: Pass, members: readonly Task[], leaving: readonly Task[]): boolean =>
  members.some((task) => isWorking(task) && !leaving.includes(task) && !yieldsTo(pass, task, leaving[0]!));

/**
 * Checks whether a slot that rebalancing wants to move must stay: the service is being updated, so that all its tasks
 * get new nodes anyway; the replacement has failed or gets no node; or the chosen node can't take it any more.
 * @param isNext the move would begin now
 */
const shouldStay = (pass: Pass, members: readonly Task[], leaving: readonly Task[], isNext: boolean): boolean => {
  const { tx, service } = pass;
  const [task] = leaving;
  if (task === undefined || leaving.some((each) => isDrained(tx.get("node", each.nodeId)))) return false;
  if (isUpdating(service) || !isCurrent(pass, task) || members.some(isFinal)) return true;
  if (pass.imageWaits?.get(task.id)?.error !== undefined) return true;
  const replacement = members.find((other) => isLive(other) && !leaving.includes(other));
  if (replacement !== undefined && !isWorking(replacement)) {
    const hasNoNode = !isAssigned(replacement) && (replacement.status?.error ?? "") !== "";
    return replacement.moveTo === "" || hasNoNode;
  }
  return isNext && replacement === undefined && !canMove(tx, service, task);
};

/** Cancels the move of a slot. If it has a replacement already, the updater ends one of the two tasks. */
const stay = ({ tx }: Pass, members: readonly Task[], leaving: readonly Task[]): void => {
  for (const task of leaving) tx.put("task", { ...task, moveTo: "" });
  for (const task of members) if (isFinal(task)) endTask(tx, task, TaskState.TASK_SHUTDOWN);
};

/** The drain deadline of the task's node has passed. If it is still to come, schedules another run. */
const isOverdue = ({ tx, ctx, wake }: Pass, task: Task): boolean => {
  const deadline = tx.get("node", task.nodeId)?.drainDeadline ?? 0;
  if (deadline > ctx.now) wake(deadline);
  return deadline !== 0 && deadline <= ctx.now;
};

/**
 * Stops the leaving tasks of a slot, and creates a replacement if there is none yet. With start-first one of the
 * running tasks is kept until the replacement runs, or until the drain deadline.
 */
const move = (pass: Pass, members: readonly Task[], leaving: readonly Task[]): void => {
  const { tx, ctx, service } = pass;
  const newest = leaving.find((task) => isCurrent(pass, task)) ?? leaving[0]!;
  const once = runsOnce(newest.spec);
  const isReplacement = (task: Task): boolean =>
    isLive(task) && !leaving.includes(task) && !yieldsTo(pass, task, newest);
  const replacement = members.find(isReplacement);
  const replacementRuns = replacement !== undefined && isWorking(replacement);
  const running = leaving.filter((task) => isRunning(task) && !isOverdue(pass, task));
  const keepsOne = isStartFirst(service) && !once && !replacementRuns;
  const kept = keepsOne
    ? (running.find((task) => isWorking(task) && isCurrent(pass, task)) ?? running.find(isWorking) ?? running[0])
    : undefined;
  for (const task of leaving) if (task !== kept) endTask(tx, task, TaskState.TASK_SHUTDOWN);
  const gaveUp = kept !== undefined && members.some(isFinal);
  if (replacement === undefined && !once && !gaveUp)
    createTask(tx, ctx, service, newest.slot, { from: newest, moveTo: isRebalanced(newest) ? newest.moveTo : "" });
};
