// A replica that writes to a bind mount has left its data on its node. The cluster can't tell whether other nodes have the same
// folder, as with NFS. So the replica prefers that node, but waits only for tasks there that are about to stop.

import type { ReadTx } from "#control-plane/state/types.ts";
import { type Service, type Task, TaskState } from "#proto/gen/types.ts";
import { dataBinds } from "#proto/model/data-binds.ts";
import { byAge, isLeaving, isLive, isReplica, isRunning, isWanted, observed } from "#proto/model/task.ts";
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
 * Whether the node has room without the tasks that are being stopped, and the other replicas whose successors are starting.
 * The task's own predecessor counts, because start-first keeps it running.
 */
export const willHaveRoom = (
  tx: ReadTx,
  task: Task,
  { node }: Candidate,
  fits: (node: Candidate) => boolean,
): boolean => {
  const siblings = tx.tasksOfNode(node.id).filter((other) => other.serviceId === task.serviceId && isLive(other));
  const isReplaced = (old: Task): boolean =>
    old.serviceId === task.serviceId &&
    old.slot !== task.slot &&
    siblings.some(({ slot, specVersion }) => slot === old.slot && specVersion > old.specVersion);
  const willStop = (other: Task): boolean => isLeaving(other) || isReplaced(other);
  const inMesh: InMesh = (protocol, published) => tx.serviceByPort(protocol, published) !== undefined;
  const candidate = candidateOf(node, tx.tasksOfNode(node.id), inMesh, willStop);
  return fits({ ...candidate, serviceTasks: candidate.tasksByService.get(task.serviceId) ?? 0 });
};
