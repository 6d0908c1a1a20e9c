// Moves the tasks off a node that shuts down. Unlike in a drain, a task stays if no other node can take it. Its agent stops it, and
// can start it again after the boot even if no manager answers then. reasons/rebalance.ts carries out the moves.

import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { Task } from "#proto/gen/types.ts";
import { hasEnded, isLive, isRebalanced, isRunning } from "#proto/model/task.ts";
import { changeTask } from "../apply.ts";
import { amend, nodeReason } from "../steps.ts";
import { SHUTDOWN_CODE } from "./move-reasons.ts";
import { planEvacuation } from "./rebalance.ts";

/** Moves that have begun keep their target, so this can be repeated. */
export const beginEvacuation = (tx: Tx, nodeId: string, now: number): void => {
  const moveReason = nodeReason(tx, nodeId, SHUTDOWN_CODE, "was shut down");
  for (const { task, to } of planEvacuation(tx, nodeId, now)) {
    if (!isRebalanced(task)) changeTask(tx, amend(task, { moveTo: to.id, moveReason }));
    else if (task.moveReason?.code !== SHUTDOWN_CODE) changeTask(tx, amend(task, { moveReason }));
  }
};

/** Whether a task of the node is yet to move, or its replacement does not run yet. */
export const isEvacuating = (tx: ReadTx, nodeId: string): boolean => {
  const awaitsReplacement = ({ serviceId, slot, moveTo }: Task): boolean =>
    tx
      .tasksOfService(serviceId)
      .some(
        (next) =>
          next.slot === slot && (next.moveTo === moveTo || next.holdsBudget) && isLive(next) && !isRunning(next),
      );
  const moving = tx.tasksOfNode(nodeId).filter(isRebalanced);
  return !moving.every(hasEnded) || moving.some(awaitsReplacement);
};
