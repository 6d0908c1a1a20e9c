import type { ReadTx } from "#control-plane/state/types.ts";
import type { FaultEnd } from "#proto/gen/fault.ts";
import type { Task } from "#proto/gen/types.ts";
import { isAtEnd } from "#proto/model/fault.ts";
import { isAttached } from "#proto/model/task.ts";

const candidates = (state: ReadTx, { serviceId, taskId, nodeId }: FaultEnd): readonly Task[] => {
  if (serviceId !== "") return state.tasksOfService(serviceId);
  if (nodeId !== "") return state.tasksOfNode(nodeId);
  const task = state.get("task", taskId);
  return task === undefined ? [] : [task];
};

/** The tasks at an end of a fault that have interfaces, or will get them. */
export const tasksAt = (state: ReadTx, end: FaultEnd): Task[] =>
  candidates(state, end).filter((task) => isAtEnd(end, task) && isAttached(task));
