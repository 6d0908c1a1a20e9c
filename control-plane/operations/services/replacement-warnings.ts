// Tells users at once which tasks their change can't replace, and which stay down because of it.

import { naturalOrder } from "#base/text/natural-order.ts";
import { askBudget, limitOf } from "#control-plane/orchestrator/budget.ts";
import { findsNoNode } from "#control-plane/orchestrator/classify.ts";
import { nodesFor } from "#control-plane/orchestrator/modes.ts";
import { isHeld } from "#control-plane/orchestrator/needs-patience.ts";
import { constraintTerms } from "#control-plane/orchestrator/reasons/reasons.ts";
import { isStartFirst, updateConfigOf } from "#control-plane/orchestrator/rollout/status.ts";
import { isCurrent } from "#control-plane/orchestrator/slot.ts";
import { createRoom, type Room } from "#control-plane/scheduler/replacement.ts";
import { hasOneCopy, hasVolumes, nodesWithData, SAME_USE_MS } from "#control-plane/scheduler/volumes.ts";
import { volumeOn } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Node, NodeAvailability, RestartCondition, type Service, Task, UpdateOrder } from "#proto/gen/types.ts";
import { budgetWaitText } from "#proto/model/budget-wait.ts";
import { volumesOfService, writtenByService } from "#proto/model/data.ts";
import { isDrained } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { isGlobal, isJob } from "#proto/model/service.ts";
import { isLive, isRecovering, isRunning, isStarted, isWorking } from "#proto/model/task.ts";
import { matchesConstraints, matchesPlacement } from "#specs/constraint.ts";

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
  const keepsOld = updateConfigOf(service).order === UpdateOrder.START_FIRST;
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

/** The slots that a drain has stopped already, and whose next task has no node. */
const stoppedWarnings = (tx: ReadTx, node: Node): string[] => {
  const slotOf = ({ serviceId, slot }: Task): string => `${serviceId}/${slot}`;
  const tasks = tx.tasksOfNode(node.id);
  const stopped = new Set(tasks.map(slotOf));
  for (const task of tasks.filter(isLive)) stopped.delete(slotOf(task));
  const waiting = tx
    .unplacedTasks()
    .filter((task) => task.serviceId !== "" && stopped.has(slotOf(task)) && task.status?.error);
  return waiting.map(({ name, status }) => `${name} stays down: ${status!.error}`).sort(naturalOrder);
};

/** How many replicas a planned change has stopped, and no node can take. A drain waits for these without a time limit. */
const strandedReplicas = (tx: ReadTx, service: Service): number =>
  tx.tasksOfService(service.id).filter((task) => task.holdsBudget && isLive(task) && findsNoNode(task)).length;

/** What happens to a task that the labels of its node exclude, and that no other node can take. */
const outcomeOfLabels = (tx: ReadTx, now: number, service: Service, task: Task): string => {
  const refusal = askBudget({ tx, ctx: { now }, service }, [task], "constraint", constraintTerms(tx, task));
  return `${refusal ? `${budgetWaitText(refusal.wait)}. Then it ` : ""}is stopped, and stays down`;
};

/** The tasks that must leave a node after its change, and that no other node can take. */
export const evictionWarnings = (tx: ReadTx, node: Node, now: number): string[] => {
  if (node.spec?.availability === NodeAvailability.PAUSE) return [];
  const leaves = (task: Task): boolean =>
    isLive(task) && (isDrained(node) || !matchesConstraints(node, task.spec?.placement?.constraints ?? []));
  const room = createRoom(tx);
  const tasks = tx.tasksOfNode(node.id).filter(leaves);
  /** The ids of the services for which the other nodes have no more room. Each search for it looks at all nodes. */
  const refused = new Set<string>();
  /** By the id of the service: the replicas that stay down. */
  const stranded = new Map<string, number>();
  const byLabels = new Map<string, string>();
  const mayStay = (task: Task): boolean => isDrained(node) && isRunning(task) && node.drainDeadline === 0;
  const outcomeOf = (service: Service, task: Task): string => {
    if (!isDrained(node)) {
      if (!byLabels.has(service.id)) byLabels.set(service.id, outcomeOfLabels(tx, now, service, task));
      return byLabels.get(service.id)!;
    }
    if (mayStay(task) && isStartFirst(service)) return `keeps running on ${nodeName(node)}`;
    const down = stranded.get(service.id) ?? strandedReplicas(tx, service);
    const waits = mayStay(task) && isWorking(task) && down >= limitOf(service);
    stranded.set(service.id, waits ? down : down + 1);
    return waits
      ? `keeps running on ${nodeName(node)} while other replicas are down, unless you drain with --deadline`
      : "is stopped, and stays down";
  };
  const warnings = tasks
    .sort((a, b) => naturalOrder(a.name, b.name))
    .flatMap((task) => {
      const service = tx.get("service", task.serviceId);
      if (service === undefined || service.pendingDelete || isGlobal(service.spec)) return [];
      if (task.spec?.restart?.condition === RestartCondition.RESTART_NONE)
        return `${task.name} is stopped, and stays down: its restart condition allows no other task`;
      const isKnown = refused.has(service.id) && !hasVolumes(task);
      const keepsAddresses = mayStay(task) && isStartFirst(service);
      const obstacle = isKnown ? undefined : room.take(service, task, { keepsSpec: true, keepsAddresses });
      if (!isKnown && (obstacle === undefined || obstacle.kind === "passing")) return [];
      refused.add(service.id);
      return `${task.name} ${outcomeOf(service, task)}${obstacle ? `: ${obstacle.reason()}` : ""}`;
    });
  return [...warnings, ...(isDrained(node) ? stoppedWarnings(tx, node) : [])];
};
