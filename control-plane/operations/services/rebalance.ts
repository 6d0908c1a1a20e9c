// Rebalancing: moves tasks of replicated services to nodes with fewer tasks. The plan is written to the tasks, and the
// orchestrator carries it out (orchestrator/reasons/rebalance.ts).

import { REBALANCE } from "#control-plane/orchestrator/balance/move-reasons.ts";
import { type Move, planRebalance } from "#control-plane/orchestrator/balance/rebalance.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { RebalanceClusterResponse, TaskMove } from "#proto/gen/control.ts";
import { type Task, type TaskReason, TaskState } from "#proto/gen/types.ts";
import { nodeName, nodeNameOr, objectName } from "#proto/model/object-names.ts";
import { byAge, isLive, isRebalanced, observed } from "#proto/model/task.ts";

const describe = (tx: ReadTx, task: Task, from: string, to: string): TaskMove => ({
  taskId: task.id,
  task: task.name,
  service: task.serviceName,
  from: nodeNameOr(tx.get("node", from), from),
  to: nodeNameOr(tx.get("node", to), to),
  ...(task.budgetWait && { budgetWait: task.budgetWait }),
});

/** The moves of an earlier rebalancing whose new task does not run yet. */
const unfinishedMoves = (tx: ReadTx): TaskMove[] => {
  const isUnfinished = (task: Task): boolean =>
    task.moveTo !== "" && isLive(task) && (isRebalanced(task) || observed(task) < TaskState.TASK_RUNNING);
  const slots = Map.groupBy([...tx.all("task")].filter(isUnfinished), (task) => `${task.serviceId}/${task.slot}`);
  return [...slots.values()].map(([task]) => {
    const { serviceId, slot, moveTo } = task!;
    const left = isRebalanced(task!)
      ? task
      : [...tx.tasksOfService(serviceId)].sort(byAge).find((other) => other.slot === slot && isRebalanced(other));
    return describe(tx, left ?? task!, left?.nodeId ?? "", moveTo);
  });
};

/** What rebalancing would do now, for users, and the moves for `beginMoves`. While earlier moves continue, only these. */
export const rebalance = (
  tx: ReadTx,
  now: number,
): { readonly moves: readonly Move[]; readonly answer: RebalanceClusterResponse } => {
  const unfinished = unfinishedMoves(tx);
  if (unfinished.length > 0) return { moves: [], answer: { moves: unfinished, stays: [], inProgress: true } };
  const { moves, stays } = planRebalance(tx, now);
  const answer = {
    moves: moves.map(({ task, from, to }) => describe(tx, task, from.id, to.id)),
    stays: stays.map(({ service, node, tasks, reason }) => ({
      service: service === undefined ? "" : objectName(service),
      node: nodeName(node),
      tasks,
      reason,
    })),
    inProgress: false,
  };
  return { moves, answer };
};

/** Tells the orchestrator to carry out these moves. Leaves out tasks that have ended since the moves were planned. */
export const beginMoves = (tx: Tx, moves: readonly Move[], moveReason: TaskReason = REBALANCE): void => {
  for (const { task, to } of moves) {
    const now = tx.get("task", task.id);
    if (now !== undefined && isLive(now)) tx.put("task", { ...now, moveTo: to.id, moveReason });
  }
};
