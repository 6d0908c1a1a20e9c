// Who has given a task its `moveTo`. That decides how long the move waits for other replicas (reasons/rebalance.ts).

import type { TaskReason } from "#proto/gen/types.ts";

export const REBALANCE: TaskReason = { code: "rebalance", text: "the cluster was rebalanced" };
export const RESPREAD: TaskReason = { code: "respread", text: "the tasks were spread over nodes that had returned" };
export const SHUTDOWN_CODE = "shutdown";
