// Decides which task of a slot stays when a node returns with a task that was replaced meanwhile. The former task stays, unless
// its replacement serves and is placed at least as well (docs/design/lost-nodes.md).

import { type Node, type Task, TaskState } from "#proto/gen/types.ts";
import { isDrained, isGone, isReady, isSilent, isUnanswered } from "#proto/model/node.ts";
import { isJob } from "#proto/model/service.ts";
import {
  beforeReplacement,
  createdAt,
  hasEnded,
  hasExited,
  isAssigned,
  isLive,
  isRecovering,
  isRevocable,
  isRunning,
  isStartingUp,
  isWorking,
  observed,
} from "#proto/model/task.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import { countMove, IMBALANCE, type Spread, spreadChange, spreadOf } from "../balance/evenness.ts";
import { isExclusive } from "../needs-patience.ts";
import type { View } from "../pass.ts";
import { isCurrent, isFinal, type Slot } from "../slot.ts";
import { amend, nodeReason, type SlotPlan, type Step, stop } from "../steps.ts";

/** A node that is not ready may have started the task without saying so. */
const mayHaveStarted = ({ tx }: View, task: Task): boolean =>
  Boolean(task.status?.startedAt || task.status?.pid) ||
  isRunning(task) ||
  (isAssigned(task) && !hasEnded(task) && !isReady(tx.get("node", task.nodeId)));

const serves = ({ tx }: View, task: Task): boolean => {
  const node = tx.get("node", task.nodeId);
  return isWorking(task) && !isGone(node) && !isUnanswered(node, task.id);
};

/** The task of a job has succeeded while its node was away. */
const hasSucceeded = ({ service }: View, task: Task): boolean =>
  isJob(service.spec) &&
  task.revocable === true &&
  task.desiredState === TaskState.TASK_SHUTDOWN &&
  observed(task) === TaskState.TASK_COMPLETE;

/** The task can't be kept, whenever its node returns: a later one has done its work, or has used its data. */
const isSuperseded = (view: View, { tasks, live }: Slot, task: Task): boolean => {
  // The slot of a canary may have become that of a replica, or the other way round.
  if (task.isCanary || live.some(({ isCanary }) => isCanary)) return true;
  if (isJob(view.service.spec) && (live.length === 0 || !isCurrent(view, task))) return true;
  const isSuccessor = (other: Task): boolean => createdAt(other) > createdAt(task) && mayHaveStarted(view, other);
  return tasks.some(isSuccessor) && (isJob(view.service.spec) || isExclusive(view.tx, task));
};

const keep = ({ tx }: View, { tasks }: Slot, task: Task): Step[] => {
  const reason = nodeReason(tx, task.nodeId, "node_returned", "returned with the former task");
  return [
    amend(task, { desiredState: TaskState.TASK_RUNNING, revocable: undefined, stopReason: undefined }),
    ...tasks.filter((other) => isLive(other) || isFinal(other)).map((other) => stop(other, reason)),
  ];
};

export function* reclaim(view: View): Iterable<SlotPlan> {
  const { tx, service } = view;
  let spread: Spread | undefined;
  const loadOf = ({ id }: Node): number => tx.tasksOfNode(id).filter(isLive).length;

  /** If so, the exchange is counted for the following slots. */
  const winsAgainst = (task: Task, replacement: Task): boolean => {
    const [from, to] = [tx.get("node", replacement.nodeId)!, tx.get("node", task.nodeId)!];
    if (!isRunning(task) || !isCurrent(view, task)) return false;
    if (isDrained(to) || !matchesPlacement(to, service.spec?.task?.placement)) return false;
    if (isSilent(from)) return true;
    spread ??= spreadOf(tx, service, tx.tasksOfService(service.id));
    const change = spreadChange(spread, from, to);
    const wins = change < 0 || (change === 0 && loadOf(from) - loadOf(to) >= IMBALANCE);
    if (wins) countMove(spread, from, to);
    return wins;
  };

  const isKept = (task: Task, { live }: Slot): boolean => {
    if (hasExited(task)) return false;
    const serving = live.find((other) => serves(view, other));
    if (serving !== undefined) return winsAgainst(task, serving);
    return isRunning(task) || isStartingUp(task.status) || isRecovering(task);
  };

  for (const slot of view.slots().values()) {
    if (slot.live.length === slot.tasks.length) continue;
    const isDue = (task: Task): boolean => isReady(tx.get("node", task.nodeId)) || isSuperseded(view, slot, task);
    // The write causes another pass, which decides about further tasks of the slot.
    const task = slot.tasks.find((each) => (isRevocable(each) && isDue(each)) || hasSucceeded(view, each));
    if (task === undefined) continue;
    const keeps = !isSuperseded(view, slot, task) && (hasEnded(task) || isKept(beforeReplacement(task), slot));
    yield [slot.number, keeps ? keep(view, slot, task) : [amend(task, { revocable: false })]];
  }
}
