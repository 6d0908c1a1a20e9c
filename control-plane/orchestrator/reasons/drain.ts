// Moves the tasks off drained nodes, in the order of the service's updates. With start-first a task stays if its replacement
// has used up its restart attempts. If the spec states that order, it also stays if no other node can take it. All waiting ends at the
// drain deadline of the node.

import type { Task } from "#proto/gen/types.ts";
import { isDrained } from "#proto/model/node.ts";
import { isRebalanced, isRunning } from "#proto/model/task.ts";
import type { Terms } from "../budget.ts";
import type { ClassifiedSlot } from "../classify.ts";
import type { View } from "../pass.ts";
import { byNumber, isFinal } from "../slot.ts";
import { amend, nodeReason, type TaskChange } from "../steps.ts";
import { movesBeside } from "./order.ts";
import { successorElsewhere, supervised, type Wish } from "./wish.ts";

const PATIENT: Terms = { waitsFor: "unbroken" };
const OVERDUE: Terms = { waitsFor: "none" };

/** The drain deadline of the task's node has passed. If it is still to come, schedules another run. */
const isOverdue = ({ tx, ctx, wake }: View, task: Task): boolean => {
  const deadline = tx.get("node", task.nodeId)!.drainDeadline;
  if (deadline > ctx.now) wake(deadline);
  return deadline !== 0 && deadline <= ctx.now;
};

/** The task of a global service belongs to its node even before it is assigned. */
const nodeOf = ({ nodeId, fixedNodeId }: Task): string => nodeId || fixedNodeId;

function* drainTask(view: View, slot: ClassifiedSlot, task: Task): Iterable<Wish | TaskChange> {
  const { tx, imageWaits } = view;
  const reason = nodeReason(tx, nodeOf(task), "drain", "was drained");
  const elsewhere = successorElsewhere(slot, [task]);
  const successor = elsewhere && { ...elsewhere, moveTo: isRebalanced(task) ? task.moveTo : "" };
  const wish: Wish = { kind: "wish", slot, tasks: [task], reason, terms: PATIENT, successor };
  if (!isRunning(task) || isOverdue(view, task)) return yield { ...wish, terms: OVERDUE };

  const startsFirst = movesBeside(view, slot) && successor !== undefined;
  const image = slot.live.length === 1 && successor !== undefined ? imageWaits?.get(task.id) : undefined;
  // A task with `moveTo` does not wait after a failure, because its host may be shutting down.
  if (image === undefined || (image.error !== undefined && isRebalanced(task))) {
    const hasGivenUp = startsFirst && slot.tasks.some(isFinal);
    return yield { ...wish, startsFirst, successor: hasGivenUp ? undefined : successor };
  }
  yield { ...wish, after: [] };
  const drainError = `it keeps running, unless you drain with --deadline 0s. ${image.error}`;
  if (image.error !== undefined && task.drainError !== drainError) yield amend(task, { drainError });
}

export function* drain(view: View): Iterable<Wish | TaskChange> {
  const isOnDrained = (task: Task): boolean => isDrained(view.tx.get("node", nodeOf(task)));
  const isConcerned = ({ live, tasks }: ClassifiedSlot): boolean =>
    live.some(isOnDrained) || tasks.some(({ drainError }) => drainError);
  for (const slot of [...view.slots().values()].filter(isConcerned).sort(byNumber)) {
    const drained = supervised(slot).filter(isOnDrained);
    for (const task of slot.tasks)
      if (drained.includes(task)) yield* drainTask(view, slot, task);
      else if (task.drainError) yield amend(task, { drainError: undefined });
  }
}
