// Which tasks of a silent host wait until it has missed its heartbeats (docs/design/lost-nodes.md).
import { nodeGroupOf } from "#control-plane/scheduler/same-node.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Mount, Task } from "#proto/gen/types.ts";
import { isDisconnected, isLost } from "#proto/model/node.ts";
import { isJob } from "#proto/model/service.ts";
import { hasEnded, isStandalone } from "#proto/model/task.ts";

const holdsData = ({ type, readOnly }: Mount): boolean => type === "volume" || (type === "bind" && !readOnly);

/** The task can't move, or must not run twice. One that is being stopped counts too, because it may still write. */
export const needsPatience = (state: Pick<ReadTx, "get">, task: Task): boolean =>
  !hasEnded(task) &&
  (isStandalone(task) ||
    isJob(state.get("service", task.serviceId)?.spec) ||
    (task.spec?.container?.mounts ?? []).some(holdsData));

/** The task may be replaced although its node has not reported its end. */
export const isGivenUp = (state: ReadTx, task: Task): boolean => {
  const node = state.get("node", task.nodeId);
  if (!isDisconnected(node)) return isLost(node);
  return task.fixedNodeId === "" && !needsPatience(state, task) && nodeGroupOf(state, task.serviceId) === undefined;
};
