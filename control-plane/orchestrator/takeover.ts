// The update order start-first: a slot has two live tasks until the new one runs, then the old one is stopped.

import { type Service, type Task, UpdateOrder, UpdateState } from "#proto/gen/types.ts";
import { isDrained, isLost } from "#proto/model/node.ts";
import { isAssigned, isRebalanced } from "#proto/model/task.ts";
import { isHeldReplica } from "./needs-patience.ts";
import type { Pass } from "./pass.ts";
import { isCurrent } from "./slot.ts";

export const isStartFirst = (service: Service): boolean => service.spec?.update?.order === UpdateOrder.START_FIRST;

/**
 * The task has to move to another node, because its own is drained or has more tasks than others (`tsctl cluster
 * rebalance`). Its node is not lost, so it will report when the task has ended.
 */
export const leavesNode = ({ tx }: Pick<Pass, "tx">, task: Task): boolean => {
  if (!isAssigned(task)) return false;
  const node = tx.get("node", task.nodeId);
  return (isDrained(node) || isRebalanced(task)) && !isLost(node);
};

/**
 * Checks whether `old` keeps running only until `task` or its replacement runs. That is the case if `old` moves to
 * another node, its agent is silent, or an update is in progress. After a paused update the old task stays.
 */
export const yieldsTo = (pass: Pass, old: Task, task: Task): boolean => {
  const { service } = pass;
  if (isHeldReplica(pass.tx, old)) return true;
  if (!isStartFirst(service)) return false;
  const updating = service.updateStatus?.state === UpdateState.UPDATE_UPDATING;
  return leavesNode(pass, old) || (updating && isCurrent(pass, task) && !isCurrent(pass, old));
};
