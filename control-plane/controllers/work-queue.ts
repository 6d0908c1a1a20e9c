// The work queue of the leader loop. It collects the ids of changed objects and returns them in limited amounts. A pass
// blocks the manager while it computes, and a leader that does not respond for half a second is replaced.

import { sameData } from "#base/same-data.ts";
import { findsNoNode } from "#control-plane/orchestrator/classify.ts";
import { IdleSlots } from "#control-plane/orchestrator/idle-slots.ts";
import { affectedServices } from "#control-plane/orchestrator/orchestrate.ts";
import { affectsNodes, Candidates } from "#control-plane/scheduler/candidates.ts";
import type { ReadTx, StateBatch, StateEvent } from "#control-plane/state/types.ts";
import type { Cluster, Service, Task } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { hasExited, isUnhealthy, isUnplaced, observed } from "#proto/model/task.ts";
import { liveSettings } from "#specs/policy/live-settings.ts";

/** The maximum number of tasks that get an address and a node in one pass. */
const MOST_TASKS = 250;

/** A service that makes passes fail is tried again after this time. */
const BACKOFF_MS = 30_000;

type TaskEvent = Extract<StateEvent, { readonly table: "task" }>;

/** The input of one pass. */
export type Work = {
  readonly dirty: "all" | { readonly services: ReadonlySet<string>; readonly nodes: ReadonlySet<string> };
  /** Ids of tasks without a node. */
  readonly tasks: readonly string[];
  /** Networks or nodes have changed, so that any service may get the addresses that it lacks. */
  readonly capacityChanged: boolean;
};

/** Whether tasks that wait for a volume may get it now, or have another reason to wait. */
const changesFence = ({ table, object, previous }: StateEvent): boolean => {
  if (table === "move") return object.phase !== previous?.phase;
  return table === "backup"
    ? object.holdsTasks !== (previous?.holdsTasks ?? false)
    : table === "restore" || table === "loss";
};

const pinsOf = (service: Service | undefined): string[] =>
  (service?.pendingDelete ? [] : (service?.spec?.task?.networks ?? [])).flatMap(({ target, ipv4, ipv6 }) =>
    [...ipv4, ...ipv6].map((address) => `${target}/${address}`),
  );

/** Whether waiting tasks may get an address now, although no quarantine has ended: it is set aside for one, or no longer pinned. */
const offersAddress = ({ table, object, previous }: StateEvent): boolean => {
  if (table === "lease") return object.formerHolder === "";
  return table === "service" && previous !== undefined && !sameData(pinsOf(object), pinsOf(previous));
};

/** Checks whether a change of a task can affect the orchestrator. Most status reports don't. */
const isRelevant = (before: Task, after: Task): boolean =>
  observed(before) !== observed(after) ||
  Boolean(before.status?.startedAt) !== Boolean(after.status?.startedAt) ||
  isUnhealthy(before) !== isUnhealthy(after) ||
  before.desiredState !== after.desiredState ||
  before.stopReason?.code !== after.stopReason?.code ||
  before.revocable !== after.revocable ||
  before.nodeId !== after.nodeId ||
  before.moveTo !== after.moveTo ||
  before.moveReason?.code !== after.moveReason?.code ||
  hasExited(before) !== hasExited(after) ||
  findsNoNode(before) !== findsNoNode(after) ||
  before.specVersion !== after.specVersion ||
  !sameData(before.spec?.container?.secrets, after.spec?.container?.secrets) ||
  before.attachments.length !== after.attachments.length;

/** Each node that joins takes an address in the tunnel. */
const changesOnlyTunnels = (cluster: Cluster, previous: Cluster | undefined): boolean =>
  sameData({ ...cluster, meta: previous?.meta, tunnels: previous?.tunnels }, previous);

export class WorkQueue {
  /** The orchestrator's cache, kept between passes. */
  readonly idleSlots = new IdleSlots();
  /** The scheduler's cache, kept between passes. */
  readonly candidates = new Candidates();
  /** The allocator's last allocated address by subnet, kept between passes. */
  readonly lastAddresses = new Map<string, string>();
  readonly #services = new Set<string>();
  readonly #nodes = new Set<string>();
  readonly #unplaced = new Set<string>();
  /**
   * Unplaced tasks that are new, or for which addresses or resources may have become available since the last attempt.
   */
  readonly #untried = new Set<string>();
  /** Service id → time (ms) at which the service must be processed again. */
  readonly #timers = new Map<string, number>();
  /** Service id → the names of the services on which it depends, for services that have no tasks yet because of them. */
  readonly #waiting = new Map<string, readonly string[]>();
  /** Service id → the earliest time (ms) of the next attempt, for updates that wait for a node. */
  readonly #awaitingRoom = new Map<string, number>();
  /** When the tasks without a node must be tried again (ms). */
  #retryAt = Number.POSITIVE_INFINITY;
  #everything = true;
  #capacityChanged = false;
  #hadRoutes = false;
  /** A pass has failed. Services are processed one at a time until the cause is found. */
  #isolating = false;
  /** Services that made passes fail. They are ignored until their timer expires. */
  readonly #failing = new Set<string>();

  /** Must be called for every batch of changes. */
  stateChanged(batch: StateBatch): void {
    if (batch.restored) this.reset();
    if (batch.events.some(offersAddress)) this.#retryAll();
    for (const event of batch.events) {
      // Waiting tasks may need less of a node now.
      if (event.table === "service" && !sameData(liveSettings(event.object), liveSettings(event.previous)))
        this.#retryAll();
      if (event.table === "cluster") this.#everything ||= !changesOnlyTunnels(event.object, event.previous);
      else if (event.table === "service") this.#serviceChanged(event.object, event.action === "remove");
      else if (event.table === "network") this.#capacityChanged = true;
      else if (event.table === "task") this.#taskChanged(event);
      else if (event.table === "node") {
        this.#nodes.add(event.object.id);
        this.candidates.nodeChanged(event.object.id);
        this.#capacityChanged = true;
      } else if (event.action === "remove" || event.table === "copy" || event.table === "file") this.#retryAll();
      else if (event.table === "volume" || changesFence(event)) this.#retryAll();
    }
  }

  #serviceChanged(service: Service, isRemoved: boolean): void {
    this.#services.add(service.id);
    this.#retryWaiting(objectName(service));
    this.#follow(service, !isRemoved);
  }

  #follow({ id, waitsFor, spec }: Service, exists = true): void {
    if (exists && waitsFor !== "") this.#waiting.set(id, spec?.dependsOn.map((dependency) => dependency.service) ?? []);
    else this.#waiting.delete(id);
  }

  /** Adds the services that wait for the one with this name. */
  #retryWaiting(name: string): void {
    for (const [id, names] of this.#waiting) if (names.includes(name)) this.#services.add(id);
  }

  #taskChanged(event: TaskEvent): void {
    const { object: task, previous, action } = event;
    this.idleSlots.taskChanged(task, action === "remove");
    if (previous === undefined || action === "remove" || isRelevant(previous, task)) {
      this.#services.add(task.serviceId);
      this.#retryWaiting(task.serviceName);
    }
    if (action === "remove" || !isUnplaced(task)) {
      this.#unplaced.delete(task.id);
      this.#untried.delete(task.id);
    } else {
      this.#unplaced.add(task.id);
      if (action === "create" || (task.serviceId === "" && !sameData(task.spec, previous?.spec)))
        this.#untried.add(task.id);
    }
    const now = action === "remove" ? undefined : task;
    this.candidates.taskChanged(previous, now);
    // The task may have released resources of its node.
    if (previous !== undefined && previous.nodeId !== "" && affectsNodes(previous, now)) this.#retryAll();
  }

  #retryAll(): void {
    for (const id of this.#unplaced) this.#untried.add(id);
    for (const [id, at] of this.#awaitingRoom)
      if (at === 0) this.#services.add(id);
      else this.#timers.set(id, Math.min(at, this.#timers.get(id) ?? at));
    this.#awaitingRoom.clear();
  }

  /** Lets these services be processed again together with the tasks without a node. */
  awaitRoom(services: ReadonlyMap<string, number>): void {
    for (const [id, at] of services) this.#awaitingRoom.set(id, at);
  }

  /** Drops all caches and processes everything again. */
  reset(): void {
    this.#everything = true;
    this.idleSlots.forget();
    this.candidates.forget();
    this.lastAddresses.clear();
  }

  /** Must be called if a part of a pass was refused because the state had changed. Its work is done again. */
  repeat({ dirty, tasks, capacityChanged }: Work): void {
    this.candidates.refused();
    if (dirty === "all") this.#everything = true;
    else {
      for (const id of dirty.services) this.#services.add(id);
      for (const id of dirty.nodes) this.#nodes.add(id);
    }
    for (const id of tasks) this.#untried.add(id);
    this.#capacityChanged ||= capacityChanged;
  }

  /** Adds services that a pass did not process completely. */
  postpone(services: Iterable<string>): void {
    for (const id of services) this.#services.add(id);
  }

  /** Adds tasks for which a pass has not looked for a node. */
  postponeTasks(tasks: Iterable<string>): void {
    for (const id of tasks) this.#untried.add(id);
  }

  /** Lets all tasks without a node be tried again at this time (ms). */
  retryTasksAt(at: number): void {
    this.#retryAt = Math.min(this.#retryAt, at);
  }

  /**
   * Must be called after a failed pass. One service must not stop all others, so the following passes process one
   * service at a time. A service whose pass fails again is ignored for a while.
   * @return the id of that service, or undefined if the cause is not known yet
   */
  failed({ dirty }: Work, now: number): string | undefined {
    this.reset();
    const [id, ...others] = dirty === "all" ? [] : dirty.services;
    const isAlone = this.#isolating && id !== undefined && others.length === 0;
    this.#isolating = true;
    if (!isAlone) return undefined;
    this.#failing.add(id);
    this.#timers.set(id, now + BACKOFF_MS);
    return id;
  }

  /** Replaces "everything" and changed nodes by the ids of their services, so that single services can be left out. */
  #listServices(state: ReadTx): void {
    if (this.#everything) {
      this.#services.add("");
      for (const service of state.all("service")) this.#services.add(service.id);
      this.#capacityChanged = true;
    }
    this.postpone(affectedServices(state, { services: [], nodes: this.#nodes }));
    this.#everything = false;
    this.#nodes.clear();
  }

  /** Changed services without those that made passes fail. */
  #healthyServices(): string[] {
    return [...this.#services].filter((id) => !this.#failing.has(id));
  }

  /** One service with its tasks. Networks and nodes come first, without any service. */
  #nextIsolated(state: ReadTx): Work {
    this.#listServices(state);
    const capacityChanged = this.#capacityChanged;
    this.#capacityChanged = false;
    const [id] = capacityChanged ? [] : this.#healthyServices();
    if (id !== undefined) this.#services.delete(id);
    const tasks = [...this.#untried].filter((taskId) => state.get("task", taskId)?.serviceId === id);
    for (const taskId of tasks) this.#untried.delete(taskId);
    if (!capacityChanged && id === undefined) {
      this.#isolating = false;
      this.#services.clear();
      this.#untried.clear();
    }
    return { dirty: { services: new Set(id === undefined ? [] : [id]), nodes: new Set() }, tasks, capacityChanged };
  }

  /** Replaces the timers of processed services by those that the orchestrator has requested. */
  setTimers(processed: Iterable<string>, wakes: ReadonlyMap<string, number>): void {
    for (const id of processed) this.#timers.delete(id);
    for (const [id, at] of wakes) this.#timers.set(id, at);
  }

  /** The time (ms) of the earliest timer, or Infinity. */
  nextTimer(): number {
    let next = this.#retryAt;
    for (const at of this.#timers.values()) next = Math.min(next, at);
    return next;
  }

  isEmpty(): boolean {
    return (
      !this.#everything && !this.#capacityChanged && this.#services.size + this.#nodes.size + this.#untried.size === 0
    );
  }

  /** Removes the next amount of work from the queue and returns it. */
  next(state: ReadTx, now: number): Work {
    for (const [id, at] of this.#timers)
      if (at <= now) {
        this.#failing.delete(id);
        this.#services.add(id);
      }
    if (this.#retryAt <= now) {
      this.#retryAt = Number.POSITIVE_INFINITY;
      this.#retryAll();
    }
    if (this.#everything) {
      this.#unplaced.clear();
      for (const task of state.unplacedTasks()) this.#unplaced.add(task.id);
      this.#waiting.clear();
      for (const service of state.all("service")) this.#follow(service);
    }
    for (const id of this.#nodes) this.idleSlots.nodeChanged(state.tasksOfNode(id));
    // With the first route the proxies take addresses and ports, and with the last one they release them.
    this.#capacityChanged ||= state.hasRoutes() !== this.#hadRoutes;
    this.#hadRoutes = state.hasRoutes();
    if (this.#everything || this.#capacityChanged) this.#retryAll();
    if (this.#isolating) return this.#nextIsolated(state);
    const isFailing = (taskId: string): boolean => this.#failing.has(state.get("task", taskId)?.serviceId ?? "");
    const tasks: string[] = [];
    for (const id of this.#untried) {
      if (tasks.length >= MOST_TASKS) break;
      if (!isFailing(id)) tasks.push(id);
      this.#untried.delete(id);
    }
    if (this.#failing.size > 0) this.#listServices(state);
    const work: Work = {
      dirty: this.#everything ? "all" : { services: new Set(this.#healthyServices()), nodes: new Set(this.#nodes) },
      tasks,
      capacityChanged: this.#everything || this.#capacityChanged,
    };
    this.#everything = false;
    this.#capacityChanged = false;
    this.#services.clear();
    this.#nodes.clear();
    return work;
  }
}
