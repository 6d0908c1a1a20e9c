// The scheduler's view of a node: free resources and task counts. It is updated with each placement instead of being
// computed again.

import type { ReadTx } from "#control-plane/state/types.ts";
import type { Node, Resources, Task } from "#proto/gen/types.ts";
import { TaskState } from "#proto/gen/types.ts";
import { reservableMemory } from "#proto/model/node.ts";
import { changedAt, hasEnded, isLive, observed } from "#proto/model/task.ts";
import { Tenants } from "./anti-affinity.ts";
import { FreeResources } from "./generic-resources.ts";
import { HostPorts, type InMesh } from "./host-ports.ts";

export type Candidate = {
  readonly node: Node;
  freeCpus: number;
  freeMemory: number;
  readonly generic: FreeResources;
  readonly ports: HostPorts;
  readonly tenants: Tenants;
  /** Live tasks of all services. */
  tasks: number;
  /** The same by service id. */
  readonly tasksByService: Map<string, number>;
  /** The ids of failed and rejected tasks, by service id. */
  readonly failures: Map<string, string[]>;
  /** Live tasks of the service that is being placed. */
  serviceTasks: number;
  /** The service has recently failed on this node several times, so other nodes are tried first. */
  failing: boolean;
  /** Breaks ties. It depends on the service, so that small services are not all placed on the same node. */
  rank: number;
  readonly nodeHash: number;
};

/**
 * After this many failures of a service within the window, the node is tried last. One rejected task is enough, because
 * it did not even start: the node lacks something, for example the parent interface of a network.
 */
const MAX_FAILURES = 5;
const FAILURE_WINDOW_MS = 5 * 60_000;
const FAILURES: Partial<Record<TaskState, number>> = {
  [TaskState.TASK_FAILED]: 1,
  [TaskState.TASK_REJECTED]: MAX_FAILURES,
};

/** @param tasks all tasks of the node. Those that are `freed` count as ended */
export const candidateOf = (
  node: Node,
  tasks: readonly Task[],
  inMesh: InMesh,
  isFreed?: (task: Task) => boolean,
): Candidate => {
  const candidate: Candidate = {
    node,
    freeCpus: node.description?.resources?.nanoCpus ?? 0,
    freeMemory: reservableMemory(node),
    generic: new FreeResources(node),
    ports: new HostPorts(node, tasks, inMesh),
    tenants: new Tenants(),
    tasks: 0,
    tasksByService: new Map(),
    failures: new Map(),
    serviceTasks: 0,
    failing: false,
    rank: 0,
    nodeHash: hash(node.id),
  };
  for (const task of tasks) {
    if (observed(task) in FAILURES) {
      const ids = candidate.failures.get(task.serviceId) ?? [];
      ids.push(task.id);
      candidate.failures.set(task.serviceId, ids);
    }
    if (hasEnded(task) || isFreed?.(task)) continue;
    reserve(candidate, task);
    if (isLive(task)) countLive(candidate, task);
  }
  return candidate;
};

export const countLive = (candidate: Candidate, { serviceId }: Task): void => {
  candidate.tasks++;
  candidate.tasksByService.set(serviceId, (candidate.tasksByService.get(serviceId) ?? 0) + 1);
};

/** The sum of the reservations of a node's tasks. A stopping task keeps its reservation until it has ended. */
export const reservedBy = (tasks: readonly Task[]): Resources => {
  const sum: Resources = { nanoCpus: 0, memoryBytes: 0, pids: 0, generic: [] };
  for (const task of tasks) {
    if (hasEnded(task)) continue;
    sum.nanoCpus += task.spec?.reservations?.nanoCpus ?? 0;
    sum.memoryBytes += task.spec?.reservations?.memoryBytes ?? 0;
    sum.generic.push(...task.genericResources);
  }
  return sum;
};

/** Subtracts the task's reservations, generic resources and ports. A stopping task holds them until it has ended. */
export const reserve = (candidate: Candidate, task: Task): void => {
  candidate.freeCpus -= task.spec?.reservations?.nanoCpus ?? 0;
  candidate.freeMemory -= task.spec?.reservations?.memoryBytes ?? 0;
  candidate.generic.add(task);
  candidate.ports.add(task);
  candidate.tenants.add(task);
};

/** The nodes on which a version of a service has recently failed several times. @param tasks those of the service */
export const failingNodes = (tasks: readonly Task[], specVersion: number, now: number): Set<string> => {
  const failures = new Map<string, number>();
  for (const task of tasks) {
    const weight = FAILURES[observed(task)] ?? 0;
    if (
      weight > 0 &&
      task.nodeId !== "" &&
      task.specVersion === specVersion &&
      changedAt(task) > now - FAILURE_WINDOW_MS
    )
      failures.set(task.nodeId, (failures.get(task.nodeId) ?? 0) + weight);
  }
  return new Set([...failures].filter(([, weight]) => weight >= MAX_FAILURES).map(([nodeId]) => nodeId));
};

/**
 * Sets the fields that depend on the service of the task to place. Only failures with the same spec count. Standalone
 * containers (no service id) are not counted together.
 * @param nodes by id
 */
export const countForService = (nodes: ReadonlyMap<string, Candidate>, tx: ReadTx, placed: Task, now: number): void => {
  const { serviceId, specVersion } = placed;
  const serviceHash = hash(serviceId);
  for (const candidate of nodes.values()) {
    const failures = serviceId === "" ? undefined : candidate.failures.get(serviceId);
    const failed = failures?.flatMap((id) => tx.get("task", id) ?? []);
    candidate.serviceTasks = serviceId === "" ? 0 : (candidate.tasksByService.get(serviceId) ?? 0);
    candidate.failing = failed !== undefined && failingNodes(failed, specVersion, now).size > 0;
    candidate.rank = Math.imul(candidate.nodeHash ^ serviceHash, GOLDEN_RATIO) >>> 0;
  }
};

/** 2^32 divided by the golden ratio: multiplying by it spreads similar numbers (Knuth, TAOCP volume 3, section 6.4). */
const GOLDEN_RATIO = 0x9e3779b1;

/** FNV-1a, 32 bits. */
export const hash = (text: string): number => {
  let value = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) value = Math.imul(value ^ text.charCodeAt(i), 0x01000193);
  return value >>> 0;
};
