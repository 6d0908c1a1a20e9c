// Starts drains (see drains.ts) from changes of the state. It determines which tasks a command stops and which nodes
// have them as backends, and informs the tasks' own nodes when they are drained.

import type { NetworkChange, ViewChanges, ViewUpdate } from "#control-plane/node-view/node-views.ts";
import { isOnMesh } from "#control-plane/state/keys.ts";
import type { ReadTx, StateEvent } from "#control-plane/state/types.ts";
import type { Task } from "#proto/gen/types.ts";
import { isLost } from "#proto/model/node.ts";
import { hasEnded, isLeaving, isWithdrawn } from "#proto/model/task.ts";
import { drainedKey, endpointKey, type ViewItem } from "#proto/node-view/keys.ts";
import { createDrains, WITHOUT_SESSION } from "./drains.ts";

/** Informs a task's node that the task gets no new connections, so it can be stopped. */
export const drainedItem = (taskId: string): ViewItem => ({
  key: drainedKey(taskId),
  item: { $case: "drained", value: { taskId } },
});

const needsDrain = (task: Task): boolean => isLeaving(task) || isWithdrawn(task.status);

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

  /** The ids of the networks on which a node has tasks. */
  const networksOfNode = (nodeId: string): Set<string> => {
    const networks = new Set<string>();
    for (const task of state.tasksOfNode(nodeId))
      if (!hasEnded(task)) for (const { networkId } of task.attachments) networks.add(networkId);
    return networks;
  };

  /** The changes that remove backends, by service. Before, nodes on these networks had the tasks as backends. */
  const removalsOf = (leaving: readonly Task[], networks: ViewUpdate["networks"]): Map<string, Set<NetworkChange>> => {
    const removals = new Map<string, Set<NetworkChange>>();
    for (const { id, serviceId, attachments } of leaving) {
      const known = removals.get(serviceId) ?? new Set();
      removals.set(serviceId, known);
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
    // For a new leader these are all nodes, so their tasks are read only once.
    const mayBeOld = [...disconnected]
      .filter((nodeId) => !isLost(state.get("node", nodeId)))
      .map((nodeId) => ({ nodeId, networks: networksOfNode(nodeId) }));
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
      // Every node forwards connections to ports in mode ingress, and requests for routes.
      // Only the task's own node does that in mode host.
      const service = state.get("service", serviceId);
      const isPublished = service !== undefined && isOnMesh(service);
      const attached = [...new Set(tasks.flatMap((task) => task.attachments.map(({ networkId }) => networkId)))];
      for (const node of mayBeOld)
        if (isPublished || attached.some((id) => node.networks.has(id))) holders.set(node.nodeId, WITHOUT_SESSION);
      drains.begin(tasks, holders);
    }
  };

  begin(
    [...state.all("task")].filter((task) => needsDrain(task) && task.nodeId !== "" && isServed(task)),
    new Map(),
  );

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
