// A replica that writes to a bind mount has left its data on its node. The cluster can't tell whether other nodes have the same
// folder, as with NFS. So the replica prefers that node, but does not wait for it.

import type { ReadTx } from "#control-plane/state/types.ts";
import { type Service, type Task, type TaskSpec, TaskState } from "#proto/gen/types.ts";
import { byAge, isReplica, isRunning, isWanted, observed } from "#proto/model/task.ts";

/** Sockets and facts of the host, which each node has, although files often mount them without `ro`. */
const OF_HOST =
  /^\/((var\/)?run|dev|proc|sys|lib\/modules|etc\/(localtime|timezone|hostname|machine-id))(\/|$)|\.sock$/;

/** The record is part of the service, so it must stay small. */
const MOST_SLOTS = 1_000;

/** After so many rejections in a row, a replica tries other nodes. */
const MOST_REJECTIONS = 3;

/** The sources of the bind mounts in which tasks may keep data. */
export const dataBinds = (spec: TaskSpec | undefined): string[] =>
  (spec?.container?.mounts ?? []).flatMap(({ type, source, readOnly }) =>
    type === "bind" && !readOnly && !OF_HOST.test(source) ? source : [],
  );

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
