// Moves the tasks that have a `moveTo` (see ../balance), with the parallelism, delay and order of the service's updates.
// Nothing forces these moves, so a task stays if the other node can't take it any more, or if its replacement fails there.

import { canMove } from "#control-plane/scheduler/replacement.ts";
import type { Service, Task } from "#proto/gen/types.ts";
import { isDrained } from "#proto/model/node.ts";
import { hasUnfinishedRollout } from "#proto/model/service.ts";
import { isRebalanced, isRunning, isWorking } from "#proto/model/task.ts";
import { insistsOnStartFirst } from "#specs/update-policy.ts";
import { isRespread, REBALANCE, RESPREAD, SHUTDOWN_CODE } from "../balance/move-reasons.ts";
import { limitOf, type Terms } from "../budget.ts";
import { type ClassifiedSlot, findsNoNode } from "../classify.ts";
import type { View } from "../pass.ts";
import { isFinal } from "../slot.ts";
import { amend, stop, type TaskChange } from "../steps.ts";
import { movesBeside } from "./order.ts";
import { successorElsewhere, supervised, type Wish } from "./wish.ts";

const ASKED_FOR: Terms = { waitsFor: "unbroken" };
const UNASKED: Terms = { waitsFor: "all", sparesLast: true };
const URGENT: Terms = { waitsFor: "replaced" };

const termsOf = ({ moveReason }: Task): Terms => {
  if (moveReason?.code === SHUTDOWN_CODE) return URGENT;
  return moveReason?.code === RESPREAD.code ? UNASKED : ASKED_FOR;
};

/** The slot has a new task from a move, which has not run for the delay of the update settings yet. */
const isUnderWay = ({ service, ctx, wake }: View, { starting, working }: ClassifiedSlot): boolean => {
  const hasMoved = (task: Task): boolean => task.moveTo !== "" && !isRebalanced(task);
  if (starting.some(hasMoved)) return true;
  const task = working.find(hasMoved);
  if (task === undefined) return false;
  const settlesAt = task.runningSince! + (service.spec?.update?.delayMs ?? 0);
  if (settlesAt > ctx.now) wake(settlesAt);
  return settlesAt > ctx.now;
};

const isPointless = ({ service, imageWaits }: View, slot: ClassifiedSlot, task: Task): boolean => {
  // An update gives all tasks new nodes anyway.
  if (termsOf(task) !== URGENT && (hasUnfinishedRollout(service) || !slot.current.includes(task))) return true;
  if (slot.tasks.some(isFinal) || imageWaits?.get(task.id)?.error !== undefined) return true;
  const replacement = slot.live.find((other) => !isRebalanced(other));
  if (replacement === undefined || isWorking(replacement)) return false;
  const isRestart = replacement.moveTo === "" && replacement.specVersion === task.specVersion;
  return isRestart || findsNoNode(replacement);
};

/** If the slot has a replacement already, its plan ends one of the two tasks. */
const cancelMove = (slot: ClassifiedSlot, task: Task): TaskChange[] => [
  amend(task, { moveTo: "", moveReason: undefined }),
  ...slot.tasks.filter(isFinal).map((failed) => stop(failed, task.moveReason ?? REBALANCE)),
];

const mustStartFirst = (service: Service, task: Task): boolean => insistsOnStartFirst(service) || isRespread(task);

const wishFor = (view: View, slot: ClassifiedSlot, task: Task): Wish => {
  const { tx, service } = view;
  const hasRoom = (): boolean => slot.live.length > 1 || canMove(tx, service, task, true);
  const startsFirst = mustStartFirst(service, task) || (movesBeside(view, slot) && hasRoom());
  const successor = successorElsewhere(slot, [task]);
  return {
    kind: "wish",
    slot,
    tasks: [task],
    reason: task.moveReason ?? REBALANCE,
    terms: termsOf(task),
    successor: successor && { ...successor, moveTo: task.moveTo },
    startsFirst: startsFirst && isRunning(task) && successor !== undefined,
    needsBudget: isRespread(task) && !insistsOnStartFirst(service) && slot.live.length === 1,
    cancel: termsOf(task) === UNASKED ? cancelMove(slot, task) : undefined,
  };
};

export function* rebalance(view: View): Iterable<Wish | TaskChange> {
  const { tx, service, imageWaits } = view;
  const slots = [...view.slots().values()].filter(({ live }) => live.some(({ moveTo }) => moveTo !== ""));
  // A task on a drained node must go, wherever it was meant to.
  const tasks = slots
    .flatMap(supervised)
    .filter((task) => isRebalanced(task) && !isDrained(tx.get("node", task.nodeId)));
  if (tasks.length === 0) return;
  const urgency = (task: Task): number => Number(termsOf(task) === URGENT);
  const underWay = slots.filter((slot) => isUnderWay(view, slot));
  let turns = limitOf(service) - underWay.length;
  for (const task of tasks.sort((a, b) => urgency(b) - urgency(a) || a.slot - b.slot)) {
    const slot = view.slots().get(task.slot)!;
    const wish = wishFor(view, slot, task);
    const needsTurn = isRunning(task) && slot.live.length === 1;
    if (isPointless(view, slot, task)) yield* cancelMove(slot, task);
    else if (!needsTurn) yield wish;
    else if (turns <= 0) yield { ...wish, after: underWay };
    else if (!canMove(tx, service, task, mustStartFirst(service, task))) yield* cancelMove(slot, task);
    else {
      turns--;
      yield imageWaits?.has(task.id) ? { ...wish, after: [] } : wish;
    }
  }
}
