// The orchestrator creates, replaces and removes tasks, and sets their desired state. It has no memory of its own:
// everything it needs is in the tasks, their history and service.update_status, so a new leader continues where the old
// one stopped.

import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { type Service, type Task, TaskState } from "#proto/gen/types.ts";
import { isGlobal } from "#proto/model/service.ts";
import { drain } from "./drain.ts";
import type { IdleSlots } from "./idle-slots.ts";
import { endRun, startDueRun } from "./jobs/job-runs.ts";
import type { OmittedSlots, Pass, TaskPass } from "./pass.ts";
import { promote } from "./promote.ts";
import { reapHistory, reapRemoved } from "./reap.ts";
import { reclaim } from "./reclaim.ts";
import { replaceHeld } from "./replace-held.ts";
import { orphanTasks, restartTasks } from "./restart.ts";
import { endCanary, runCanary } from "./rollout/canary.ts";
import { awaitDependencies } from "./rollout/dependencies.ts";
import { updateAcceptsWhileStarting } from "./rollout/starting-dependencies.ts";
import { scale } from "./scale.ts";
import { slotsOf } from "./slot.ts";
import { cleanUpContainers } from "./standalone-containers.ts";
import { update } from "./update.ts";
import { endTask } from "./write-task.ts";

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
  /** Ids of the services that must be processed again when nodes or their free resources change. */
  readonly awaitingRoom: readonly string[];
  /** Ids of the services that were processed, completely or in part. */
  readonly services: ReadonlySet<string>;
  /** Ids of new tasks, which need addresses and a node. */
  readonly created: readonly string[];
  /** Services that this run did not process, or not completely, because it reached its write limit. */
  readonly postponed: readonly string[];
};

/** For each service with new tasks, the scheduler compares all nodes. This many take as long as looking at one task. */
const NODES_PER_TASK = 5;

const NONE_OMITTED: OmittedSlots = { size: 0, counts: { current: 0, outdated: 0, new: 0 }, has: () => false };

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
  const awaitingRoom: string[] = [];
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
      const wake = (at: number): void => void wakes.set(id, Math.min(at, wakes.get(id) ?? at));
      const awaitRoom = (): void => void awaitingRoom.push(id);
      const createdBefore = created.length;
      const omitted = selected ?? NONE_OMITTED;
      const pass = orchestrateService(id, { tx, ctx, tasks: read, omitted, isFull, wake, awaitRoom, imageWaits });
      if (pass !== undefined && !isFull()) selected?.findIdle(pass, before);
      if (created.length > createdBefore) tasks += Math.floor(tx.count("node") / NODES_PER_TASK);
    }
    if (!isNext || isFull()) postponed.push(id);
  }
  const wakeAt = wakes.size === 0 ? undefined : Math.min(...wakes.values());
  return { wakes, awaitingRoom, services, created, postponed, ...(wakeAt === undefined ? {} : { wakeAt }) };
};

/** These committed tasks of a service, and those that the run has written. As in `tasksOfService`, the latter come last. */
const withWrites = (tx: Tx, serviceId: string, ids: Iterable<string>): Task[] => {
  const tasks: Task[] = [];
  for (const id of ids) if (!tx.isWritten("task", id)) tasks.push(tx.get("task", id)!);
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

/** Returns the pass of the stages, or undefined if the service did not get that far. */
const orchestrateService = (id: string, outer: TaskPass): Pass | undefined => {
  const { tx, tasks, isFull } = outer;
  const known = tx.get("service", id);
  orphanTasks(outer);
  if (id !== "" && (known === undefined || known.pendingDelete)) endAll(outer);
  if (id === "") cleanUpContainers(outer);
  reapRemoved(outer);
  if (known === undefined || isFull()) return;
  if (known.pendingDelete) {
    if (tasks().length > 0) return;
    // The containers of `service run` would be left without its network policy.
    for (const task of tx.tasksOfService("")) if (task.runsAs === id) endTask(tx, task, TaskState.TASK_REMOVE);
    tx.delete("service", id);
    return;
  }
  const passFor = (service: Service): Pass => ({
    ...outer,
    service,
    slots: cachedUntilWrite(tx, () => slotsOf({ tx, service }, tasks())),
  });
  const first = passFor(known);
  // Before `startDueRun`, which must know whether the last run is over.
  reclaim(first);
  restartTasks(first);
  const service = awaitDependencies(outer, startDueRun(first));
  if (service.waitsFor !== "" && tasks().length === 0) return;
  const awaited = service === known ? first : passFor(service);
  const tried = runCanary(awaited);
  const pass = tried === service ? awaited : passFor(tried);
  for (const stage of STAGES) if (!isFull()) stage(pass);
  reapHistory(pass);
  promote(pass);
  updateAcceptsWhileStarting(pass);
  return pass;
};

/** Run in this order. Each stage sees the writes of the earlier ones. */
const STAGES: readonly ((pass: Pass) => void)[] = [drain, scale, update, endCanary, replaceHeld, endRun];

const endAll = ({ tx, tasks, isFull }: TaskPass): void => {
  for (const task of tasks()) {
    if (isFull()) return;
    endTask(tx, task, TaskState.TASK_REMOVE);
  }
};
