// Starts drains (see drains.ts) from changes of the state. It determines which tasks a command stops and which nodes
// have them as backends, and informs the tasks' own nodes when they are drained.

import type { NetworkChange, ViewChanges, ViewUpdate } from "#control-plane/nodes/view/node-views.ts";
import { isOnMesh } from "#control-plane/state/keys.ts";
import type { ReadTx, StateEvent } from "#control-plane/state/types.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { isLost } from "#proto/model/node.ts";
import { hasEnded, needsDrain, observed } from "#proto/model/task.ts";
import { drainedKey, endpointKey, type ViewItem } from "#proto/node-view/keys.ts";
import { createDrains, WITHOUT_SESSION } from "./drains.ts";

/** Informs a task's node that the task gets no new connections, so it can be stopped. */
export const drainedItem = (taskId: string): ViewItem => ({
  key: drainedKey(taskId),
  item: { $case: "drained", value: { taskId } },
});

const networksOf = (tasks: readonly Task[]): Set<string> =>
  new Set(tasks.flatMap((task) => task.attachments.map(({ networkId }) => networkId)));

export type LeavingTasks = {
  /**
   * Must be called after each command.
   * @param networks the resulting changes of networks, which nodes get with the next message of their sessions
   */
  update(events: readonly StateEvent[], networks: ViewUpdate["networks"]): void;
  applied(nodeId: string, sequence: number): void;
  /** The node's session has ended. */
  sessionLost(nodeId: string): void;
  /** A new session begins. Returns additional items for its first view. */
  sessionOpened(nodeId: string): ViewItem[];
  /** The node is down or was removed. */
  nodeLost(nodeId: string): void;
};

export type LeavingTasksOptions = {
  readonly state: ReadTx;
  /** The sequence of the last message of a node's session, or undefined without a session. */
  readonly sequenceOf: (nodeId: string) => number | undefined;
  readonly send: (nodeId: string, changes: ViewChanges) => void;
};

/**
 * Must be created when a manager becomes the leader. There are no sessions yet, and it is unknown what nodes have
 * confirmed to the previous leader. All stopping tasks are therefore drained again.
 */
export const trackLeavingTasks = ({ state, sequenceOf, send }: LeavingTasksOptions): LeavingTasks => {
  const leaves = (taskId: string): boolean => {
    const task = state.get("task", taskId);
    return task !== undefined && needsDrain(task);
  };
  const drains = createDrains(leaves, (nodeId, taskId) => send(nodeId, { put: [drainedItem(taskId)], remove: [] }));

  /**
   * Tasks of a removed service are not drained. Their nodes stop them immediately, because nobody needs the service.
   */
  const isServed = (task: Task): boolean => {
    const service = state.get("service", task.serviceId);
    return service !== undefined && !service.pendingDelete;
  };

  /** Nodes without a session, which may still use an old view. */
  const disconnected = new Set<string>();
  for (const { id } of state.all("node")) disconnected.add(id);

  const isUp = (nodeId: string): boolean => !isLost(state.get("node", nodeId));

  /** Those of the nodes that have tasks on the networks of `leaving`, by network id. */
  const nodesByNetwork = (nodeIds: ReadonlySet<string>, leaving: readonly Task[]): Map<string, Set<string>> => {
    const found = new Map([...networksOf(leaving)].map((id) => [id, new Set<string>()]));
    // Usually few nodes lack a session. For a new leader all do, and their tasks would be all of the cluster.
    const tasks =
      nodeIds.size > state.count("node") / 2
        ? found.keys().flatMap((id) => state.tasksOfNetwork(id))
        : nodeIds.keys().flatMap((id) => state.tasksOfNode(id));
    for (const task of tasks)
      if (nodeIds.has(task.nodeId) && !hasEnded(task))
        for (const { networkId } of task.attachments) found.get(networkId)?.add(task.nodeId);
    return found;
  };

  /**
   * Every node forwards connections to ports in mode ingress, and requests for routes. Only the task's own node does that
   * in mode host.
   */
  const isPublished = (serviceId: string): boolean => {
    const service = state.get("service", serviceId);
    return service !== undefined && isOnMesh(service);
  };

  /** The changes that remove backends, by service. Before, nodes on these networks had the tasks as backends. */
  const removalsOf = (leaving: readonly Task[], networks: ViewUpdate["networks"]): Map<string, Set<NetworkChange>> => {
    const removals = new Map<string, Set<NetworkChange>>();
    for (const task of leaving) {
      const { id, serviceId, attachments } = task;
      const known = removals.get(serviceId) ?? new Set();
      removals.set(serviceId, known);
      // Its endpoint gave it only a name.
      if (observed(task) < TaskState.TASK_STARTING) continue;
      for (const { networkId } of attachments) {
        const change = networks.get(networkId);
        if (change?.keys.has(endpointKey(id))) known.add(change);
      }
    }
    return removals;
  };

  const begin = (leaving: readonly Task[], networks: ViewUpdate["networks"]): void => {
    if (leaving.length === 0) return;
    const services = Map.groupBy(leaving, (task) => task.serviceId);
    const mayBeOld = new Set([...disconnected].filter(isUp));
    const unpublished = leaving.filter(({ serviceId }) => !isPublished(serviceId));
    const oldByNetwork = nodesByNetwork(mayBeOld, unpublished);
    for (const [serviceId, removals] of removalsOf(leaving, networks)) {
      const tasks = services.get(serviceId)!;
      const holders = new Map<string, number>();
      const add = (nodeId: string): void => {
        const sequence = sequenceOf(nodeId);
        if (sequence !== undefined) holders.set(nodeId, sequence + 1);
      };
      for (const { nodes, left } of removals) {
        nodes.forEach(add);
        left.forEach(add);
      }
      const old = isPublished(serviceId) ? [mayBeOld] : [...networksOf(tasks)].map((id) => oldByNetwork.get(id)!);
      for (const nodeIds of old) for (const nodeId of nodeIds) holders.set(nodeId, WITHOUT_SESSION);
      drains.begin(tasks, holders);
    }
  };

  const draining = state.drainingTasks().filter((task) => task.nodeId !== "" && isServed(task));
  const { reachable = [], lost = [] } = Object.groupBy(draining, ({ nodeId }) => (isUp(nodeId) ? "reachable" : "lost"));
  begin(reachable, new Map());
  // Lost nodes may have tasks of all networks, and are in no hurry. So these tasks wait for all nodes.
  if (lost.length > 0) drains.begin(lost, new Map([...disconnected].filter(isUp).map((id) => [id, WITHOUT_SESSION])));

  return {
    update(events, networks) {
      const leaving: Task[] = [];
      for (const { table, action, object, previous } of events) {
        if (table !== "task") continue;
        if (action === "remove" || !needsDrain(object)) {
          if (drains.taskEnded(object.id)) send(object.nodeId, { put: [], remove: [drainedKey(object.id)] });
        } else if (previous !== undefined && !needsDrain(previous) && isServed(object)) leaving.push(object);
      }
      begin(leaving, networks);
    },
    applied: drains.applied,
    sessionLost(nodeId) {
      disconnected.add(nodeId);
      drains.sessionLost(nodeId);
    },
    sessionOpened(nodeId) {
      disconnected.delete(nodeId);
      drains.sessionOpened(nodeId);
      return drains.drainedOn(nodeId).map(drainedItem);
    },
    nodeLost(nodeId) {
      disconnected.delete(nodeId);
      drains.nodeLost(nodeId);
    },
  };
};
