// Gives a service the slots that it should have. Replicated services have as many as replicas, global ones one for each
// suitable node. New slots get the lowest free numbers.

import { type Task, TaskState, UpdateState } from "#proto/gen/types.ts";
import { hasCanary } from "#proto/model/canary.ts";
import { isUnanswered } from "#proto/model/node.ts";
import { isBetweenRuns, isGlobal, isJob } from "#proto/model/service.ts";
import { changedAt, isLive, isLocalVolume, isRecovering, isRunning, isWorking } from "#proto/model/task.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import { nodesFor } from "./modes.ts";
import type { Pass } from "./pass.ts";
import { endedByItself } from "./restart.ts";
import { byNumber, isCanarySlot, isFinal, isOccupied, isOutdated, type Slot } from "./slot.ts";
import { createTask, endTask, type TaskBase } from "./write-task.ts";

export const scale = (pass: Pass): void => {
  if (isJob(pass.service.spec) && pass.service.waitsFor === "") repeatJob(pass);
  if (isGlobal(pass.service.spec)) scaleGlobal(pass);
  else scaleReplicated(pass);
};

const getsNoTasks = ({ service, tasks }: Pass): boolean =>
  isBetweenRuns(service) || (service.waitsFor !== "" && !tasks().some(isLive));

const scaleReplicated = (pass: Pass): void => {
  const { tx, ctx, service, omitted, isFull } = pass;
  const wanted = (service.spec?.replicas ?? 0) - omitted.size;
  const occupied = [...pass.slots().values()].filter(isOccupied);
  const hasData = service.spec?.task?.container?.mounts.some(isLocalVolume) ?? false;
  for (const slot of surplus(pass, occupied, occupied.length - wanted, hasData)) {
    if (isFull()) return;
    for (const task of slot.tasks) endTask(tx, task, TaskState.TASK_REMOVE);
  }
  if (getsNoTasks(pass)) return;
  const taken = new Set(occupied.map((slot) => slot.number));
  const additional = new Set([...pass.slots().values()].filter(isCanarySlot).map((slot) => slot.number));
  const version = versionOfNew(pass);
  let free = (service.spec?.maxConcurrent || wanted) - occupied.filter((slot) => slot.live.length > 0).length;
  for (let number = 1; taken.size < wanted && free > 0 && !isFull(); number++) {
    if (omitted.has(number) || taken.has(number) || additional.has(number)) continue;
    taken.add(number);
    free--;
    createTask(tx, ctx, service, number, version);
  }
};

/**
 * While an update is paused or waits for another service or a canary, tasks in new slots are like a running one of the former version. Those
 * of the new version would fail too, and the service could not be scaled up.
 */
const versionOfNew = ({ service, slots }: Pass): { readonly from?: TaskBase } => {
  const isHeldBack = service.updateStatus?.state === UpdateState.UPDATE_PAUSED || service.waitsFor !== "";
  if (!isHeldBack && !hasCanary(service)) return {};
  const former = [...slots().values()]
    .filter(isOutdated)
    .sort(byNumber)
    .flatMap(({ live }) => live);
  const proven = former.find(isRunning) ?? (hasCanary(service) ? former[0] : undefined);
  return proven === undefined ? {} : { from: { ...proven, attempts: 0, attemptsSince: 0 } };
};

/** Creates the missing tasks of a global service, and ends those on nodes that the service's constraints exclude. */
const scaleGlobal = (pass: Pass): void => {
  const { tx, ctx, service, isFull } = pass;
  const placement = service.spec?.task?.placement;
  /** Node id → slot. */
  const numbers = new Map<string, number>();
  const served = new Set<string>();
  for (const slot of pass.slots().values()) {
    const nodeId = slot.tasks[0]!.fixedNodeId;
    const node = tx.get("node", nodeId);
    numbers.set(nodeId, slot.number);
    if (node === undefined || !matchesPlacement(node, placement))
      for (const task of slot.tasks) endTask(tx, task, TaskState.TASK_REMOVE);
    else if (isOccupied(slot)) served.add(nodeId);
  }
  if (getsNoTasks(pass)) return;
  const taken = new Set(pass.tasks().map((task) => task.slot));
  let next = 1;
  const newNumber = (): number => {
    while (taken.has(next)) next++;
    return next++;
  };
  const version = versionOfNew(pass);
  for (const { id } of nodesFor(tx, service)) {
    if (isFull()) return;
    if (!served.has(id)) createTask(tx, ctx, service, numbers.get(id) ?? newNumber(), { ...version, fixedNodeId: id });
  }
};

/** After an update of a job, or when a scheduled run begins, all its tasks run again. */
const repeatJob = ({ tx, slots, isFull }: Pass): void => {
  for (const slot of slots().values()) {
    if (isFull()) return;
    if (!isOccupied(slot) || !isOutdated(slot)) continue;
    for (const task of slot.tasks) if (isLive(task) || isFinal(task)) endTask(tx, task, TaskState.TASK_SHUTDOWN);
  }
};

/** A slot in which a task has ended by itself this recently is removed before others. */
const RECENT_MS = 5 * 60_000;

/**
 * Chooses the slots to remove: first those without a running task, then those whose tasks keep failing, then those on the
 * nodes with the most slots of this service, then the highest numbers. Among running slots with data only the number counts:
 * a service that is created again has the lowest ones, and must find the current data there.
 */
const surplus = ({ tx, ctx }: Pass, slots: readonly Slot[], count: number, hasData: boolean): readonly Slot[] => {
  if (count <= 0) return [];
  const hasEndedLately = (task: Task): boolean => endedByItself(task) && changedAt(task) > ctx.now - RECENT_MS;
  const isUp = (task: Task): boolean =>
    hasData
      ? isRunning(task) || isRecovering(task)
      : isWorking(task) && !isUnanswered(tx.get("node", task.nodeId), task.id);
  const healthOf = (slot: Slot): number => {
    if (!slot.live.some(isUp)) return 0;
    return !hasData && slot.tasks.some(hasEndedLately) ? 1 : 2;
  };
  const seen = new Map<string, number>();
  const ranked = [...slots].sort(byNumber).map((slot) => {
    const nodeId = slot.live[0]?.nodeId ?? "";
    const nth = hasData ? 0 : (seen.get(nodeId) ?? 0) + 1;
    seen.set(nodeId, nth);
    return { slot, nth, health: healthOf(slot) };
  });
  ranked.sort((a, b) => a.health - b.health || b.nth - a.nth || b.slot.number - a.slot.number);
  return ranked.slice(0, count).map(({ slot }) => slot);
};
