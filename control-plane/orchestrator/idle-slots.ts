// Lets the orchestrator leave out the slots of a replicated service in which nothing happens, so that the cost of a change
// does not depend on the number of replicas.
//
// A slot becomes idle when a complete run has written nothing to it, no reason has a wish for it, and it has only one
// unfinished task. It stays idle until one of its tasks, their node, or the settings of the service change. Idle slots
// affect others only by their number. This is only a cache: the orchestrator decides the same without it.

import { sameData } from "#base/same-data.ts";
import type { Tx } from "#control-plane/state/types.ts";
import { type Service, type Task, TaskState } from "#proto/gen/types.ts";
import { isGlobal, isJob, isUnfinished } from "#proto/model/service.ts";
import { isWanted } from "#proto/model/task.ts";
import { type ClassifiedSlot, serves } from "./classify.ts";
import type { Planned } from "./orchestrate-service.ts";
import type { IdleKind, OmittedSlots, View } from "./pass.ts";
import { isPastTrial } from "./rollout/advance.ts";
import { isTied } from "./rollout/batch.ts";
import { rotationView } from "./rollout/rotation.ts";
import { isUpdating, updateConfigOf } from "./rollout/status.ts";
import { isProceeding } from "./rollout/update.ts";
import { hasToAdopt, isOccupied, isOutdated, slotsOf } from "./slot.ts";

/** All that decisions about a slot depend on, except for its tasks, their nodes and the time. */
const settingsOf = (tx: Tx, service: Service): unknown => ({
  spec: { ...service.spec, replicas: 0, annotations: undefined },
  version: service.specVersion,
  data: service.data,
  update: isUpdating(service) ? { ...service.updateStatus, message: "", progressAt: 0 } : undefined,
  rotation: service.rotation && { ...service.rotation.status, message: "", progressAt: 0 },
  isProceeding: isProceeding(service),
  updateConfig: updateConfigOf(service),
  history: tx.cluster()?.spec?.taskHistory,
  ingress: tx.ingressNetwork()?.id,
});

/** Undefined if the slot is not idle. `isUpToDate`: no update is in progress or due. */
const kindOf = (pass: View, slot: ClassifiedSlot, isUpToDate: boolean): IdleKind | undefined => {
  const task = slot.working[0] ?? slot.starting[0];
  if (task?.desiredState !== TaskState.TASK_RUNNING || slot.tasks.length - slot.ended.length > 1) return undefined;
  if (task.isCanary || task.downSince !== undefined) return undefined;
  if (!isOutdated(slot) && hasToAdopt(pass, task)) return undefined;
  if (slot.tasks.some(({ id }) => pass.imageWaits?.has(id))) return undefined;
  if (isTied(task) && isOutdated(slot)) return undefined;
  if (serves(slot) && isPastTrial(pass, slot)) return isOutdated(slot) ? "outdated" : "current";
  return isUpToDate && slot.tasks.length === 1 && task.moveTo === "" ? "new" : undefined;
};

/** The slots of one service. */
export class ServiceSlots implements OmittedSlots {
  readonly settings: unknown;
  readonly counts = { current: 0, outdated: 0, new: 0 };
  readonly starting = new Set<string>();
  /** The committed tasks of all slots that are not idle, by their id. */
  readonly active = new Map<string, Task>();
  /** Both by the number of an idle slot. */
  readonly #kinds: (IdleKind | undefined)[] = [];
  readonly #tasks: (readonly Task[] | undefined)[] = [];

  constructor(settings: unknown, tasks: readonly Task[]) {
    this.settings = settings;
    for (const task of tasks) this.active.set(task.id, task);
  }

  get size(): number {
    return this.counts.current + this.counts.outdated + this.counts.new;
  }

  has(number: number): boolean {
    return this.#kinds[number] !== undefined;
  }

  activate(number: number): void {
    const kind = this.#kinds[number];
    if (kind === undefined) return;
    for (const task of this.#tasks[number]!) {
      this.active.set(task.id, task);
      this.starting.delete(task.id);
    }
    this.counts[kind]--;
    this.#kinds[number] = undefined;
    this.#tasks[number] = undefined;
  }

  /** Activates the idle slots of this kind with the lowest numbers. */
  activateFirst(kind: IdleKind, most: number): void {
    let number = 0;
    for (let left = Math.min(most, this.counts[kind]); left > 0; left--) {
      number = this.#kinds.indexOf(kind, number);
      this.activate(number);
    }
  }

  /**
   * Must be called after all active slots were planned. It does not matter whether the writes get committed.
   * @param before the tasks before the run
   */
  findIdle({ pass, busySlots }: Planned, before: readonly Task[]): void {
    const { tx, service } = pass;
    const busy = new Set(busySlots);
    for (const { id, slot } of before) if (tx.isWritten("task", id)) busy.add(slot);
    for (const { slot } of tx.writtenTasksOf(service.id)) busy.add(slot);
    const slots = [...pass.slots().values()];
    const isUpToDate = !isUpdating(service) && !tx.isWritten("service", service.id) && !slots.some(isOutdated);
    const isRotating = isUnfinished(service.rotation?.status) && !isProceeding(service);
    // The kinds can tell the progress of only one rollout.
    if (isRotating && !isUpToDate) return;
    const view = isRotating ? rotationView(pass, service) : pass;
    for (const slot of view.slots().values()) {
      const kind = busy.has(slot.number) ? undefined : kindOf(view, slot, isUpToDate && !isRotating);
      if (kind === undefined) continue;
      this.counts[kind]++;
      for (const { id } of slot.starting) this.starting.add(id);
      this.#kinds[slot.number] = kind;
      this.#tasks[slot.number] = slot.tasks;
      for (const { id } of slot.tasks) this.active.delete(id);
    }
  }
}

/** The slots to remove are chosen among all of them. */
const mayScaleDown = (tx: Tx, service: Service, { active, size }: ServiceSlots): boolean => {
  const room = (service.spec?.replicas ?? 0) - size;
  if (active.size <= room) return false;
  const tasks = [...active.values()].filter(({ isCanary }) => !isCanary);
  if (new Set(tasks.map(({ slot }) => slot)).size <= room) return false;
  const slots = [...slotsOf({ tx, service }, tasks).values()];
  return slots.filter((slot) => isOccupied(slot) || slot.tasks.some(isWanted)).length > room;
};

export class IdleSlots {
  readonly #services = new Map<string, ServiceSlots>();

  /** Must be called for each committed change of a task. */
  taskChanged(task: Task, isRemoved: boolean): void {
    const { id, serviceId, slot } = task;
    const slots = this.#services.get(serviceId);
    slots?.activate(slot);
    // As in the state, the task that has changed last comes last.
    slots?.active.delete(id);
    if (!isRemoved) slots?.active.set(id, task);
  }

  /** Must be called with the tasks of each node that has changed, before the next run. */
  nodeChanged(tasks: readonly Task[]): void {
    for (const { serviceId, slot } of tasks) this.#services.get(serviceId)?.activate(slot);
  }

  /** Must be called after a snapshot was restored or the clock was set. */
  forget(): void {
    this.#services.clear();
  }

  /**
   * Selects the slots for a run that has not written tasks of this service yet. Undefined if it needs all tasks, because
   * the service is global, a job, or removed.
   */
  select(tx: Tx, serviceId: string): ServiceSlots | undefined {
    const service = tx.get("service", serviceId);
    if (service === undefined || service.pendingDelete || isGlobal(service.spec) || isJob(service.spec)) {
      this.#services.delete(serviceId);
      return undefined;
    }
    const settings = settingsOf(tx, service);
    const known = this.#services.get(serviceId);
    if (known === undefined || !sameData(known.settings, settings) || mayScaleDown(tx, service, known)) {
      const all = new ServiceSlots(settings, tx.tasksOfService(serviceId));
      this.#services.set(serviceId, all);
      return all;
    }
    // The run must see that the service has tasks, and the next batch of an update.
    known.activateFirst("current", 1);
    known.activateFirst("new", 1);
    known.activateFirst("outdated", updateConfigOf(service).parallelism || Number.POSITIVE_INFINITY);
    return known;
  }
}
