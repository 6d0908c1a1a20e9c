// Gives up the tasks of nodes that stay away, and deletes ended tasks: those that should be removed, and history beyond the limit.

import type { ReadTx } from "#control-plane/state/types.ts";
import { type Service, type Task, TaskState, TaskStatus } from "#proto/gen/types.ts";
import { isGone } from "#proto/model/node.ts";
import { isRollingOut } from "#proto/model/service.ts";
import { byAge, hasEnded, isAssigned, isWanted } from "#proto/model/task.ts";
import { errorFields, taskError } from "#proto/model/task-error.ts";
import { changeTask } from "./apply.ts";
import type { TaskPass, View } from "./pass.ts";
import { isFinal, runsOnce } from "./slot.ts";
import { amend, type SlotPlan } from "./steps.ts";

const DEFAULT_HISTORY = 5;

/** A task on a node that is down for this long becomes ORPHANED and its addresses are released. Swarm uses 24 h too. */
export const ORPHAN_AFTER_MS = 24 * 3_600_000;

/** Sets tasks to ORPHANED if no agent will report their end: the node was removed, or has been gone for a day. */
export const orphanTasks = ({ tx, ctx, tasks, isFull, wake }: TaskPass): void => {
  for (const task of tasks()) {
    if (isFull()) return;
    if (!isAssigned(task) || hasEnded(task)) continue;
    const node = tx.get("node", task.nodeId);
    if (!isGone(node)) continue;
    const givenUpAt =
      node === undefined ? ctx.now : (node.status?.goneSince ?? node.status?.since ?? 0) + ORPHAN_AFTER_MS;
    if (givenUpAt > ctx.now) {
      wake(givenUpAt);
      continue;
    }
    const error = taskError(node === undefined ? "node_removed" : "node_given_up", {});
    const status = { ...TaskStatus.fromPartial({ message: "orphaned" }), ...task.status, ...errorFields(error) };
    changeTask(tx, amend(task, { status: { ...status, state: TaskState.TASK_ORPHANED, at: ctx.now } }));
  }
};

/** Deletes ended tasks with the desired state REMOVE, and tasks that should stop but were never assigned to a node. */
export const reapRemoved = ({ tx, tasks, isFull }: TaskPass): void => {
  for (const task of tasks()) {
    if (isFull()) return;
    const removed = task.desiredState === TaskState.TASK_REMOVE && hasEnded(task);
    if (removed || (!isAssigned(task) && !isWanted(task))) changeTask(tx, { kind: "delete", task });
  }
};

/**
 * Deletes all but the newest ended tasks of each slot. The last task of a slot that will not be restarted is always
 * kept, because it records the outcome.
 */
export function* reapHistory({ tx, service, slots }: View): Iterable<SlotPlan> {
  const limit = Math.max(tx.cluster()?.spec?.taskHistory ?? DEFAULT_HISTORY, needsHistory(service) ? 1 : 0);
  for (const { number, ended, current } of slots().values()) {
    if (ended.length <= limit) continue;
    const history = ended.filter((task) => !(isFinal(task) && current.includes(task))).sort(byAge);
    yield [number, history.slice(limit).map((task) => ({ kind: "delete", task }))];
  }
}

/**
 * Whether each slot must keep an ended task. That is so during updates, because the updater reads failures
 * from it, and with the restart condition `none`, because it shows that the slot has had its task.
 */
const needsHistory = (service: Service): boolean => isRollingOut(service) || runsOnce(service.spec?.task);

/** Whether a task is history that its service can do without. */
export const isDispensable = (tx: ReadTx, task: Task): boolean => {
  const service = tx.get("service", task.serviceId);
  return service !== undefined && hasEnded(task) && !isWanted(task) && !isFinal(task) && !needsHistory(service);
};
