// What a drain or a change of labels means for the tasks of a node that no other node can take.

import { fieldError, type TswarmError } from "#base/errors.ts";
import { naturalOrder } from "#base/text/natural-order.ts";
import { someOf } from "#base/text/some-of.ts";
import { askBudget, limitOf } from "#control-plane/orchestrator/budget.ts";
import { findsNoNode } from "#control-plane/orchestrator/classify.ts";
import { constraintTerms } from "#control-plane/orchestrator/reasons/reasons.ts";
import { movesOf } from "#control-plane/scheduler/moving-volumes.ts";
import { createRoom } from "#control-plane/scheduler/replacement.ts";
import { hasVolumes } from "#control-plane/scheduler/volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Node, NodeAvailability, RestartCondition, type Service, type Task } from "#proto/gen/types.ts";
import { budgetWaitText } from "#proto/model/budget-wait.ts";
import { volumesOn } from "#proto/model/data.ts";
import { isDrained, isLost } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { isGlobal, isJob } from "#proto/model/service.ts";
import { isLive, isRunning, isWorking } from "#proto/model/task.ts";
import { matchesConstraints } from "#specs/constraint.ts";
import { insistsOnStartFirst } from "#specs/update-policy.ts";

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
  return `${refusal ? `${budgetWaitText(refusal.wait)}. Then it ` : ""}${STAYS_DOWN}`;
};

type Outcome = { readonly text: string; readonly staysDown: boolean };
type Eviction = Outcome & { readonly task: Task; readonly service: Service };

const STAYS_DOWN = "is stopped, and stays down";

/** The tasks that must leave a node after its change, and that no other node can take. */
const evictionsOf = (tx: ReadTx, node: Node, now: number): Eviction[] => {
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
  const outcomeOf = (service: Service, task: Task): Outcome => {
    if (!isDrained(node)) {
      if (!byLabels.has(service.id)) byLabels.set(service.id, outcomeOfLabels(tx, now, service, task));
      return { text: byLabels.get(service.id)!, staysDown: true };
    }
    if (mayStay(task) && insistsOnStartFirst(service))
      return { text: `keeps running on ${nodeName(node)}`, staysDown: false };
    const down = stranded.get(service.id) ?? strandedReplicas(tx, service);
    const waits = mayStay(task) && isWorking(task) && down >= limitOf(service);
    stranded.set(service.id, waits ? down : down + 1);
    const text = `keeps running on ${nodeName(node)} while other replicas are down, unless you drain with --deadline`;
    return { text: waits ? text : STAYS_DOWN, staysDown: !waits };
  };
  return tasks
    .sort((a, b) => naturalOrder(a.name, b.name))
    .flatMap((task): Eviction | [] => {
      const service = tx.get("service", task.serviceId);
      if (service === undefined || service.pendingDelete || isGlobal(service.spec)) return [];
      if (task.spec?.restart?.condition === RestartCondition.RESTART_NONE)
        return { task, service, text: `${STAYS_DOWN}: its restart condition allows no other task`, staysDown: true };
      const isKnown = refused.has(service.id) && !hasVolumes(task);
      const keepsAddresses = mayStay(task) && insistsOnStartFirst(service);
      const obstacle = isKnown ? undefined : room.take(service, task, { keepsSpec: true, keepsAddresses });
      if (!isKnown && (obstacle === undefined || obstacle.kind === "passing")) return [];
      refused.add(service.id);
      const { text, staysDown } = outcomeOf(service, task);
      return { task, service, text: obstacle ? `${text}: ${obstacle.reason()}` : text, staysDown };
    });
};

const textOf = ({ task, text }: Eviction): string => `${task.name} ${text}`;

/** A drain stops these without a warning, unless they are the last ones of their service. */
const globalTasksOf = (tx: ReadTx, node: Node): Eviction[] =>
  (isDrained(node) ? tx.tasksOfNode(node.id).filter(isLive) : []).flatMap((task) => {
    const service = tx.get("service", task.serviceId);
    const isMeant = service !== undefined && !service.pendingDelete && isGlobal(service.spec);
    return isMeant ? { task, service, text: "is stopped, and no other node runs one", staysDown: true } : [];
  });

/** The deadline of a drain may stop a task whose volume is being moved. It starts again after the move. */
const followsMove = (tx: ReadTx, node: Node, task: Task): boolean =>
  node.drainDeadline !== 0 && movesOf(tx, new Set(volumesOn(task))).some(({ fromNodeId }) => fromNodeId === node.id);

/** One eviction of each service that serves now, and would have no replica that does. */
const outagesOf = (tx: ReadTx, evictions: readonly Eviction[]): Eviction[] => {
  const stopping = evictions.filter(
    ({ task, service, staysDown }) => staysDown && isRunning(task) && !isJob(service.spec),
  );
  const stopped = new Set(stopping.map(({ task }) => task.id));
  const goesOn = (task: Task): boolean =>
    isRunning(task) && !stopped.has(task.id) && !isLost(tx.get("node", task.nodeId));
  const firsts = [...Map.groupBy(stopping, ({ service }) => service.id).values()].map(([first]) => first!);
  return firsts.filter(({ service }) => !tx.tasksOfService(service.id).some(goesOn));
};

const MOST_NAMED = 5;

const downtimeError = (node: Node, outages: readonly Eviction[]): TswarmError => {
  const services = someOf(outages.map(({ service }) => objectName(service)));
  const details = outages.slice(0, MOST_NAMED).map(textOf).join("; ");
  const command = `tsctl node update --availability drain --move-volumes ${nodeName(node)}`;
  const canMove = isDrained(node) && outages.some(({ task, service }) => hasVolumes(task) && !isGlobal(service.spec));
  const remedy = `${canMove ? `To take the data along: ${command}. ` : ""}To accept that, use tsctl with --allow-downtime`;
  const field = isDrained(node) ? "availability" : "node";
  return fieldError("conflict", field, `${services} would be left without any replica (${details})`, remedy);
};

/**
 * Returns warnings about the tasks that a change of a node leaves without one. Throws `conflict` if it would stop a whole service.
 * @param node as it is after the change
 */
export const checkEvictions = (tx: ReadTx, node: Node, now: number, allowsDowntime: boolean): string[] => {
  const evictions = evictionsOf(tx, node, now);
  const lasting = evictions.filter(({ task }) => !followsMove(tx, node, task));
  const outages = allowsDowntime ? [] : outagesOf(tx, [...lasting, ...globalTasksOf(tx, node)]);
  if (outages.length > 0) throw downtimeError(node, outages);
  return [...evictions.map(textOf), ...(isDrained(node) ? stoppedWarnings(tx, node) : [])];
};
