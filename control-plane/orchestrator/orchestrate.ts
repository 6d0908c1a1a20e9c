// The orchestrator creates, replaces and removes tasks, and sets their desired state. It has no memory of its own:
// everything it needs is in the tasks, their history and service.update_status, so a new leader continues where the old
// one stopped.

import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { Task } from "#proto/gen/types.ts";
import { isGlobal } from "#proto/model/service.ts";
import type { IdleSlots } from "./idle-slots.ts";
import { orchestrateService } from "./orchestrate-service.ts";
import { NONE_OMITTED, type Pass } from "./pass.ts";

/**
 * Ids of services and nodes that changed since the last run. A changed task marks its service. Standalone containers
 * belong to the service id "".
 */
export type Dirty = { readonly services: Iterable<string>; readonly nodes: Iterable<string> } | "all";

/** A run stops after about this many written objects, or when it has looked at this many tasks. */
export type Limits = { readonly writes: number; readonly tasks: number };

export type Orchestrated = {
  /** The earliest time in `wakes`. */
  readonly wakeAt?: number;
  /** Service id → time (ms) at which the service must be processed again. Has only services of this run. */
  readonly wakes: ReadonlyMap<string, number>;
  /** Ids of the services that must be processed again when nodes or their free resources change, with the earliest time. */
  readonly awaitingRoom: ReadonlyMap<string, number>;
  /** Ids of the services that were processed, completely or in part. */
  readonly services: ReadonlySet<string>;
  /** Ids of new tasks, which need addresses and a node. */
  readonly created: readonly string[];
  /** Services that this run did not process, or not completely, because it reached its write limit. */
  readonly postponed: readonly string[];
};

/** For each service with new tasks, the scheduler compares all nodes. This many take as long as looking at one task. */
const NODES_PER_TASK = 5;

/**
 * Brings the tasks of all dirty services closer to their specs.
 * @param limits keep a run from blocking the leader for long
 * @param idle kept between runs. Without it, a run looks at all tasks of the dirty services
 */
export const orchestrate = (
  tx: Tx,
  outer: WriteContext,
  dirty: Dirty,
  limits: Limits = { writes: Number.POSITIVE_INFINITY, tasks: Number.POSITIVE_INFINITY },
  imageWaits?: Pass["imageWaits"],
  idle?: IdleSlots,
): Orchestrated => {
  const created: string[] = [];
  const newId = (): string => {
    const id = outer.newId();
    created.push(id);
    return id;
  };
  const ctx = { now: outer.now, newId };
  const services = new Set<string>();
  const postponed: string[] = [];
  const wakes = new Map<string, number>();
  const awaitingRoom = new Map<string, number>();
  const isFull = (): boolean => tx.writes >= limits.writes;
  let tasks = 0;
  for (const id of affectedServices(tx, dirty)) {
    const isNext = !isFull() && tasks < limits.tasks;
    if (isNext) {
      const selected = idle?.select(tx, id);
      const read = cachedUntilWrite(tx, () => (selected ? withWrites(tx, id, selected.active) : tx.tasksOfService(id)));
      const before = read();
      tasks += before.length;
      services.add(id);
      const wake = (at: number): void => {
        if (at < (wakes.get(id) ?? Infinity)) wakes.set(id, at);
      };
      const awaitRoom = (notBefore = 0): void => void awaitingRoom.set(id, notBefore);
      const createdBefore = created.length;
      const omitted = selected ?? NONE_OMITTED;
      const planned = orchestrateService(id, { tx, ctx, tasks: read, omitted, isFull, wake, awaitRoom, imageWaits });
      if (planned !== undefined && !isFull()) selected?.findIdle(planned, before);
      if (created.length > createdBefore) tasks += Math.floor(tx.count("node") / NODES_PER_TASK);
    }
    if (!isNext || isFull()) postponed.push(id);
  }
  const wakeAt = wakes.size === 0 ? undefined : Math.min(...wakes.values());
  return { wakes, awaitingRoom, services, created, postponed, ...(wakeAt === undefined ? {} : { wakeAt }) };
};

/** These committed tasks of a service, and those that the run has written. As in `tasksOfService`, the latter come last. */
const withWrites = (tx: Tx, serviceId: string, committed: ReadonlyMap<string, Task>): Task[] => {
  const tasks: Task[] = [];
  for (const task of committed.values()) if (!tx.isWritten("task", task.id)) tasks.push(task);
  return tasks.concat(tx.writtenTasksOf(serviceId));
};

/** The ids of all services that may need changes. */
export const affectedServices = (tx: ReadTx, dirty: Dirty): Set<string> => {
  const found = new Set<string>();
  if (dirty === "all") {
    for (const service of tx.all("service")) found.add(service.id);
    for (const id of tx.serviceIdsOfTasks()) found.add(id);
    return found;
  }
  for (const id of dirty.services) found.add(id);
  const nodes = [...dirty.nodes];
  for (const id of nodes) for (const task of tx.tasksOfNode(id)) found.add(task.serviceId);
  // A changed node may need a task of each global service, or none any more.
  if (nodes.length > 0) for (const service of tx.all("service")) if (isGlobal(service.spec)) found.add(service.id);
  return found;
};

/** Caches the result of `compute` until the next write of the transaction. */
const cachedUntilWrite = <T>(tx: Tx, compute: () => T): (() => T) => {
  let known: { readonly value: T; readonly revision: number } | undefined;
  return () => {
    if (known?.revision !== tx.revision) known = { value: compute(), revision: tx.revision };
    return known.value;
  };
};
