// A replica that writes to a bind mount has left its data on its node. The cluster can't tell whether other nodes have the same
// folder, as with NFS. So the replica prefers that node, but waits only for tasks there that are about to stop.

import type { ReadTx } from "#control-plane/state/types.ts";
import { type Service, type Task, TaskState } from "#proto/gen/types.ts";
import { dataBinds } from "#proto/model/data-binds.ts";
import { byAge, isLeaving, isLive, isReplica, isRunning, isWanted, observed } from "#proto/model/task.ts";
import { taskErrorArgs } from "#proto/model/task-error.ts";
import { type Candidate, candidateOf } from "./candidate.ts";
import type { InMesh } from "./host-ports.ts";

/** The record is part of the service, so it must stay small. */
const MOST_SLOTS = 1_000;

/** After so many rejections in a row, a replica tries other nodes. */
const MOST_REJECTIONS = 3;

const prefersNode = (task: Task): boolean =>
  isReplica(task) && !task.isCanary && task.slot <= MOST_SLOTS && dataBinds(task.spec).length > 0;

/** Records where these tasks of the service have started. Returns the same object if that is known. */
export const withFormerNodes = (service: Service, tasks: readonly Task[]): Service => {
  const started = tasks.filter(
    (task) => isWanted(task) && (isRunning(task) || task.status?.startedAt) && prefersNode(task),
  );
  const latest = new Map(
    started
      .sort(byAge)
      .reverse()
      .map(({ slot, nodeId }) => [slot, nodeId]),
  );
  const known = service.formerNodes?.bySlot ?? {};
  if (latest.entries().every(([slot, nodeId]) => known[slot] === nodeId)) return service;
  return { ...service, formerNodes: { bySlot: { ...known, ...Object.fromEntries(latest) } } };
};

/** The id of the node that a new task prefers. */
export const formerNodeOf = (tx: ReadTx, task: Task): string | undefined => {
  const nodeId = prefersNode(task) ? tx.get("service", task.serviceId)?.formerNodes?.bySlot[task.slot] : undefined;
  if (nodeId === undefined) return undefined;
  const tried = tx
    .tasksOfNode(nodeId)
    .filter(({ serviceId, slot }) => serviceId === task.serviceId && slot === task.slot);
  const rejected = tried
    .sort(byAge)
    .slice(0, MOST_REJECTIONS)
    .filter((other) => observed(other) === TaskState.TASK_REJECTED && other.specVersion === task.specVersion);
  return rejected.length < MOST_REJECTIONS ? nodeId : undefined;
};

/**
 * What stands between a task and its former node:
 *   leaving      tasks that are being stopped, or replicas of its service whose successors are starting
 *   predecessor  the task that a start-first update keeps running, and whose data no other node can have
 *   other        anything else
 */
export const obstacleOn = (
  tx: ReadTx,
  task: Task,
  { node }: Candidate,
  fits: (node: Candidate) => boolean,
): "leaving" | "predecessor" | "other" => {
  const fitsWithout = (isFreed: (other: Task) => boolean): boolean => {
    const inMesh: InMesh = (protocol, published) => tx.serviceByPort(protocol, published) !== undefined;
    const candidate = candidateOf(node, tx.tasksOfNode(node.id), inMesh, isFreed);
    return fits({ ...candidate, serviceTasks: candidate.tasksByService.get(task.serviceId) ?? 0 });
  };
  const isPredecessor = ({ serviceId, slot, specVersion, status }: Task): boolean =>
    serviceId === task.serviceId && slot === task.slot && specVersion < task.specVersion && !!status?.hasLocalBinds;
  const siblings = tx.tasksOfNode(node.id).filter((other) => other.serviceId === task.serviceId && isLive(other));
  const isReplaced = (old: Task): boolean =>
    old.serviceId === task.serviceId &&
    old.slot !== task.slot &&
    siblings.some(({ slot, specVersion }) => slot === old.slot && specVersion > old.specVersion);
  const willStop = (other: Task): boolean => isLeaving(other) || isReplaced(other);
  if (fitsWithout(willStop)) return "leaving";
  return fitsWithout((other) => willStop(other) || isPredecessor(other)) ? "predecessor" : "other";
};

/** The orchestrator replaces such a task together with its predecessor, as with the order stop-first. */
export const waitsForPredecessor = ({ status }: Task): boolean =>
  taskErrorArgs(status?.errorInfo, "predecessor_has_room") !== undefined;
