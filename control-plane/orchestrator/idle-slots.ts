// Lets the orchestrator leave out the slots of a replicated service in which nothing happens, so that the cost of a change
// does not depend on the number of replicas.
//
// A slot becomes idle when a complete run has written nothing to it, and its only unfinished task waits for no decision
// and stays on its node. It stays idle until one of its tasks, their node, or the settings of the service change. Idle slots
// affect others only by their number. This is only a cache: the orchestrator decides the same without it.

import { sameData } from "#base/same-data.ts";
import type { Tx } from "#control-plane/state/types.ts";
import { type Service, type Task, TaskState } from "#proto/gen/types.ts";
import { isSilent } from "#proto/model/node.ts";
import { isGlobal, isJob } from "#proto/model/service.ts";
import { isAssigned, isLeaving, isWanted, isWorking } from "#proto/model/task.ts";
import { isGivenUp } from "./needs-patience.ts";
import type { IdleKind, OmittedSlots, Pass } from "./pass.ts";
import { isOccupied, isOutdated, type Slot, slotsOf } from "./slot.ts";
import { leavesNode } from "./takeover.ts";
import { isPastTrial, isUpdating, updateConfigOf } from "./update.ts";
import { isTied } from "./update-step.ts";

/** All that decisions about a slot depend on, except for its tasks, their nodes and the time. */
const settingsOf = (tx: Tx, service: Service): unknown => ({
  spec: { ...service.spec, replicas: 0, annotations: undefined },
  version: service.specVersion,
  update: isUpdating(service) ? { ...service.updateStatus, message: "", progressAt: 0 } : undefined,
  updateConfig: updateConfigOf(service),
  history: tx.cluster()?.spec?.taskHistory,
  ingress: tx.ingressNetwork()?.id,
});

/** Undefined if the slot is not idle. `isUpToDate`: no update is in progress or due. */
const kindOf = (pass: Pass, slot: Slot, isUpToDate: boolean): IdleKind | undefined => {
  const { tx, imageWaits } = pass;
  const [task] = slot.live;
  if (task?.desiredState !== TaskState.TASK_RUNNING || slot.live.length > 1 || task.isCanary) return undefined;
  if (isAssigned(task) && (isGivenUp(tx, task) || leavesNode(pass, task))) return undefined;
  if (isSilent(tx.get("node", task.nodeId))) return undefined;
  if (slot.tasks.some((each) => isLeaving(each) || imageWaits?.has(each.id))) return undefined;
  if (isTied(task) && isOutdated(slot)) return undefined;
  if (isWorking(task) && isPastTrial(pass, slot)) return isOutdated(slot) ? "outdated" : "current";
  return isUpToDate && slot.tasks.length === 1 && task.moveTo === "" ? "new" : undefined;
};

/** The slots of one service. */
export class ServiceSlots implements OmittedSlots {
  readonly settings: unknown;
  readonly counts = { current: 0, outdated: 0, new: 0 };
  /** The ids of the committed tasks of all slots that are not idle. */
  readonly active: Set<string>;
  /** Both by the number of an idle slot. */
  readonly #kinds: (IdleKind | undefined)[] = [];
  readonly #taskIds: (readonly string[] | undefined)[] = [];

  constructor(settings: unknown, tasks: readonly Task[]) {
    this.settings = settings;
    this.active = new Set(tasks.map(({ id }) => id));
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
    for (const id of this.#taskIds[number]!) this.active.add(id);
    this.counts[kind]--;
    this.#kinds[number] = undefined;
    this.#taskIds[number] = undefined;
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
   * Must be called after all stages have seen all active slots. It does not matter whether their writes get committed.
   * @param before the tasks before the first stage
   */
  findIdle(pass: Pass, before: readonly Task[]): void {
    const { tx, service } = pass;
    const written = new Set<number>();
    for (const { id, slot } of [...before, ...pass.tasks()]) if (tx.isWritten("task", id)) written.add(slot);
    const slots = [...pass.slots().values()];
    const isUpToDate = !isUpdating(service) && !tx.isWritten("service", service.id) && !slots.some(isOutdated);
    for (const slot of slots) {
      const kind = written.has(slot.number) ? undefined : kindOf(pass, slot, isUpToDate);
      if (kind === undefined) continue;
      this.counts[kind]++;
      this.#kinds[slot.number] = kind;
      this.#taskIds[slot.number] = slot.tasks.map(({ id }) => id);
      for (const { id } of slot.tasks) this.active.delete(id);
    }
  }
}

/** The slots to remove are chosen among all of them. */
const mayScaleDown = (tx: Tx, service: Service, { active, size }: ServiceSlots): boolean => {
  const room = (service.spec?.replicas ?? 0) - size;
  if (active.size <= room) return false;
  const tasks = [...active].map((id) => tx.get("task", id)!).filter(({ isCanary }) => !isCanary);
  const slots = [...slotsOf({ tx, service }, tasks).values()];
  return slots.filter((slot) => isOccupied(slot) || slot.tasks.some(isWanted)).length > room;
};

export class IdleSlots {
  readonly #services = new Map<string, ServiceSlots>();

  /** Must be called for each committed change of a task. */
  taskChanged({ id, serviceId, slot }: Task, isRemoved: boolean): void {
    const slots = this.#services.get(serviceId);
    slots?.activate(slot);
    // As in the state, the task that has changed last comes last.
    slots?.active.delete(id);
    if (!isRemoved) slots?.active.add(id);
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
    // The stages must see that the service has tasks, and the next batch of an update.
    known.activateFirst("current", 1);
    known.activateFirst("new", 1);
    known.activateFirst("outdated", updateConfigOf(service).parallelism || Number.POSITIVE_INFINITY);
    return known;
  }
}
