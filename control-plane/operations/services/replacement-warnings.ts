// Tells users at once which tasks their change can't replace, and which stay down because of it.

import { nodesFor } from "#control-plane/orchestrator/modes.ts";
import { isHeld } from "#control-plane/orchestrator/needs-patience.ts";
import { updateConfigOf } from "#control-plane/orchestrator/rollout/status.ts";
import { isCurrent } from "#control-plane/orchestrator/slot.ts";
import { createRoom, type Room } from "#control-plane/scheduler/replacement.ts";
import { hasOneCopy, nodesWithData, SAME_USE_MS } from "#control-plane/scheduler/volumes.ts";
import { volumeOn } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Node, type Service, Task } from "#proto/gen/types.ts";
import { volumesOfService, writtenByService } from "#proto/model/data.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { isGlobal, isJob } from "#proto/model/service.ts";
import { isLive, isRecovering, isRunning, isStarted } from "#proto/model/task.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import { insistsOnStartFirst } from "#specs/update-policy.ts";

/** Only so many tasks of an update are examined, because the leader does nothing else meanwhile. */
const MOST_TASKS = 20;

/** The next task of a service without any needs volumes of several nodes, or gets an old copy of one. */
const dataWarnings = (tx: ReadTx, service: Service): string[] => {
  const spec = service.spec?.task;
  if (!hasOneCopy(service) || volumesOfService(service).length === 0) return [];
  const name = objectName(service);
  const first = { ...Task.fromPartial({ serviceId: service.id, serviceName: name, slot: 1 }), spec };
  const nodes = [...tx.all("node")].map((node) => ({ node }));
  const data = nodesWithData(tx, first, nodes);
  if (data?.nodes.length === 0) return [`no node can run ${name}: ${data.text}`];
  if (data?.nodes.length !== 1) return [];
  const [{ node: chosen }] = data.nodes as [{ node: Node }];
  return writtenByService(service).flatMap((volume) => {
    const usedAt = (node: Node): number => volumeOn(tx, node, volume)?.usedAt ?? 0;
    const newer = nodes.find(({ node }) => usedAt(chosen) > 0 && usedAt(node) > usedAt(chosen) + SAME_USE_MS);
    const text = `${name} gets volume ${volume} on ${nodeName(chosen)}, although`;
    return newer ? `${text} the copy on ${nodeName(newer.node)} was used later, and may have newer data` : [];
  });
};

/** Why the update of a service won't get through. The services of a deployment share a `room`. */
export const updateWarnings = (tx: ReadTx, service: Service, room: Room = createRoom(tx)): string[] => {
  const tasks = tx.tasksOfService(service.id);
  if (service.spec?.replicas === 0 && !isGlobal(service.spec)) return [];
  if (!isGlobal(service.spec) && !tasks.some((task) => isLive(task) && isStarted(task)))
    return dataWarnings(tx, service);
  if (isJob(service.spec)) return [];
  // A global service has no task on a node that its constraints exclude.
  const stays = ({ fixedNodeId }: Task): boolean => {
    const node = tx.get("node", fixedNodeId);
    return node === undefined || matchesPlacement(node, service.spec?.task?.placement);
  };
  if (tasks.length > 0 && !tasks.some(stays) && nodesFor(tx, service).length === 0)
    return [`no node satisfies the constraints of ${objectName(service)}, so all its tasks are stopped`];
  const keepsOld = insistsOnStartFirst(service, updateConfigOf(service));
  const outdated = tasks
    .values()
    .filter(
      (task) =>
        isLive(task) &&
        (isRunning(task) || isRecovering(task)) &&
        stays(task) &&
        !isHeld(tx, task) &&
        !isCurrent({ tx, service }, task),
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
