// Tells users at once which tasks their change can't replace, and which stay down because of it.

import { naturalOrder } from "#base/text/natural-order.ts";
import { nodesFor } from "#control-plane/orchestrator/modes.ts";
import { isHeld } from "#control-plane/orchestrator/needs-patience.ts";
import { isCurrent } from "#control-plane/orchestrator/slot.ts";
import { isStartFirst } from "#control-plane/orchestrator/takeover.ts";
import { updateConfigOf } from "#control-plane/orchestrator/update.ts";
import { createRoom, type Room } from "#control-plane/scheduler/replacement.ts";
import { hasVolumes, nodesWithData } from "#control-plane/scheduler/volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Node, NodeAvailability, RestartCondition, type Service, Task, UpdateOrder } from "#proto/gen/types.ts";
import { isDrained } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { isGlobal, isJob } from "#proto/model/service.ts";
import { isLive, isLocalVolume, isRunning } from "#proto/model/task.ts";
import { matchesConstraints, matchesPlacement } from "#specs/constraint.ts";

/** Only so many tasks of an update are examined, because the leader does nothing else meanwhile. */
const MOST_TASKS = 20;

/** The next task of a service without any, such as a job with a schedule, needs volumes of several nodes. */
const splitWarnings = (tx: ReadTx, service: Service): string[] => {
  const spec = service.spec?.task;
  if (isGlobal(service.spec) || (spec?.container?.mounts.filter(isLocalVolume).length ?? 0) < 2) return [];
  const first = { ...Task.fromPartial({ serviceId: service.id, serviceName: objectName(service), slot: 1 }), spec };
  const data = nodesWithData(
    tx,
    first,
    [...tx.all("node")].map((node) => ({ node })),
  );
  return data?.split === undefined ? [] : [`no node can run ${objectName(service)}: ${data.text}`];
};

/** Why the update of a service won't get through. The services of a deployment share a `room`. */
export const updateWarnings = (tx: ReadTx, service: Service, room: Room = createRoom(tx)): string[] => {
  const tasks = tx.tasksOfService(service.id);
  if (!tasks.some(isLive)) return splitWarnings(tx, service);
  if (isJob(service.spec)) return [];
  // A global service has no task on a node that its constraints exclude.
  const stays = ({ fixedNodeId }: Task): boolean => {
    const node = tx.get("node", fixedNodeId);
    return node === undefined || matchesPlacement(node, service.spec?.task?.placement);
  };
  if (!tasks.some(stays) && nodesFor(tx, service).length === 0)
    return [`no node satisfies the constraints of ${objectName(service)}, so all its tasks are stopped`];
  const keepsOld = updateConfigOf(service).order === UpdateOrder.START_FIRST;
  const outdated = tasks
    .values()
    .filter(
      (task) =>
        isLive(task) && isRunning(task) && stays(task) && !isHeld(tx, task) && !isCurrent({ tx, service }, task),
    );
  for (const task of outdated.take(MOST_TASKS)) {
    const obstacle = room.take(service, task, { keepsOld });
    if (obstacle?.kind === "lasting" || (obstacle?.kind === "room" && !keepsOld))
      return [
        `the update of ${objectName(service)} can't replace ${task.name}, which keeps running: ${obstacle.reason()}`,
      ];
  }
  return [];
};

/** The tasks that must leave a node after its change, and that no other node can take. */
export const evictionWarnings = (tx: ReadTx, node: Node): string[] => {
  if (node.spec?.availability === NodeAvailability.PAUSE) return [];
  const leaves = (task: Task): boolean =>
    isLive(task) && (isDrained(node) || !matchesConstraints(node, task.spec?.placement?.constraints ?? []));
  const room = createRoom(tx);
  const tasks = tx.tasksOfNode(node.id).filter(leaves);
  /** The ids of the services for which the other nodes have no more room. Each search for it looks at all nodes. */
  const refused = new Set<string>();
  return tasks
    .sort((a, b) => naturalOrder(a.name, b.name))
    .flatMap((task) => {
      const service = tx.get("service", task.serviceId);
      if (service === undefined || service.pendingDelete || isGlobal(service.spec)) return [];
      if (task.spec?.restart?.condition === RestartCondition.RESTART_NONE)
        return `${task.name} is stopped, and stays down: its restart condition allows no other task`;
      const isKnown = refused.has(service.id) && !hasVolumes(task);
      const obstacle = isKnown ? undefined : room.take(service, task, { keepsSpec: true });
      if (!isKnown && (obstacle === undefined || obstacle.kind === "passing")) return [];
      refused.add(service.id);
      const isKept = isDrained(node) && isStartFirst(service) && isRunning(task) && node.drainDeadline === 0;
      const outcome = isKept ? `keeps running on ${nodeName(node)}` : "is stopped, and stays down";
      return `${task.name} ${outcome}${obstacle ? `: ${obstacle.reason()}` : ""}`;
    });
};
