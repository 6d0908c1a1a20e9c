// Who has given a task its `moveTo`. That decides how long the move waits for other replicas (reasons/rebalance.ts).

import type { Task, TaskReason } from "#proto/gen/types.ts";
import { isRebalanced } from "#proto/model/task.ts";

export const REBALANCE: TaskReason = { code: "rebalance", text: "the cluster was rebalanced" };
export const RESPREAD: TaskReason = { code: "respread", text: "the tasks were spread over nodes that had returned" };
export const SHUTDOWN_CODE = "shutdown";

/** Nobody has asked for such a move, so the task stays until its replacement works, whatever the order of updates is. */
export const isRespread = (task: Task): boolean => isRebalanced(task) && task.moveReason?.code === RESPREAD.code;
