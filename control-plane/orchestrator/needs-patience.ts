// Which tasks of a node that does not report may be replaced (docs/design/lost-nodes.md).
import { nodeGroupOf } from "#control-plane/scheduler/same-node.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Mount, Task } from "#proto/gen/types.ts";
import { dataOf, isDataBind } from "#proto/model/data.ts";
import { isDisconnected, isLost, isSilent, isTakenForDead } from "#proto/model/node.ts";
import { isJob } from "#proto/model/service.ts";
import { hasEnded, hasPinnedAddress, isLive, isRunning, isStandalone } from "#proto/model/task.ts";

/** Data on a server ties no task to a node, but must not get two writers either. */
const isSharedData = (mount: Mount): boolean => (mount.type === "volume" && mount.source !== "") || isDataBind(mount);

/** The task can't move, or must not run twice. One that is being stopped counts too, because it may still write. */
export const needsPatience = (state: Pick<ReadTx, "get">, task: Task): boolean =>
  !hasEnded(task) &&
  (isStandalone(task) ||
    isJob(state.get("service", task.serviceId)?.spec) ||
    dataOf(task).length > 0 ||
    (task.spec?.container?.mounts ?? []).some(isSharedData));

/** No other task of its slot may start on another node while this one may run. */
export const isExclusive = (state: ReadTx, task: Task): boolean =>
  needsPatience(state, task) || hasPinnedAddress(task) || nodeGroupOf(state, task.serviceId) !== undefined;

/** The task may be replaced although its node has not reported its end. */
export const isGivenUp = (state: ReadTx, task: Task): boolean => {
  const node = state.get("node", task.nodeId);
  if (isSilent(node))
    return (
      task.revocable !== undefined || isTakenForDead(node, task.id) || !(isRunning(task) || isExclusive(state, task))
    );
  if (!isDisconnected(node)) return isLost(node);
  return task.fixedNodeId === "" && !needsPatience(state, task) && nodeGroupOf(state, task.serviceId) === undefined;
};

/** The task keeps its slot, although the agent of its node is silent. */
export const isHeld = (state: ReadTx, task: Task): boolean =>
  isSilent(state.get("node", task.nodeId)) && isLive(task) && !isGivenUp(state, task);
