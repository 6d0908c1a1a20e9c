// Gives a service the slots that it should have. Replicated services have as many as replicas, global ones one for each
// suitable node. New slots get the lowest free numbers.

import { type Task, type TaskReason, TaskState } from "#proto/gen/types.ts";
import { dataOfService } from "#proto/model/data.ts";
import { isUnanswered } from "#proto/model/node.ts";
import { stableRevisionOf } from "#proto/model/revision.ts";
import { isBetweenRuns, isGlobal, isJob } from "#proto/model/service.ts";
import { changedAt, isLive, isRecovering, isRunning, isWorking } from "#proto/model/task.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import { withoutLiveSettings } from "#specs/policy/live-settings.ts";
import { nodesFor } from "../modes.ts";
import type { View } from "../pass.ts";
import { isHeldBack, stableTaskSpec } from "../rollout/stable-revision.ts";
import { byNumber, endedByItself, isCanarySlot, isFinal, isOccupied, isOutdated, type Slot } from "../slot.ts";
import { create, nodeReason, type SlotPlan, stop, type TaskBase } from "../steps.ts";

const NEW_REPLICA: TaskReason = { code: "scale", text: "a replica was added" };
const SCALED_DOWN: TaskReason = { code: "scale", text: "the service was scaled down" };
const NEW_RUN: TaskReason = { code: "job_run", text: "a run of the job began" };

/** Each plan must be applied before the next one is taken. */
export function* scale(view: View): Iterable<SlotPlan> {
  if (isJob(view.service.spec) && view.service.waitsFor === "") yield* repeatJob(view);
  yield* isGlobal(view.service.spec) ? scaleGlobal(view) : scaleReplicated(view);
}

const reasonOfNew = ({ service }: View): TaskReason => (isJob(service.spec) ? NEW_RUN : NEW_REPLICA);

const removal = ({ number, tasks }: Slot, reason: TaskReason): SlotPlan => [
  number,
  tasks.map((task) => stop(task, reason, TaskState.TASK_REMOVE)),
];

function* scaleReplicated(view: View): Iterable<SlotPlan> {
  const { service, omitted } = view;
  const wanted = (service.spec?.replicas ?? 0) - omitted.size;
  const occupied = [...view.slots().values()].filter(isOccupied);
  const hasData = dataOfService(service).length > 0;
  for (const slot of surplus(view, occupied, occupied.length - wanted, hasData)) yield removal(slot, SCALED_DOWN);
  const version = versionOfNew(view);
  if (version === undefined) return;
  const taken = new Set(occupied.map((slot) => slot.number));
  const additional = new Set([...view.slots().values()].filter(isCanarySlot).map((slot) => slot.number));
  let free = (service.spec?.maxConcurrent || wanted) - occupied.filter((slot) => slot.live.length > 0).length;
  for (let number = 1; taken.size < wanted && free > 0; number++) {
    if (omitted.has(number) || taken.has(number) || additional.has(number)) continue;
    taken.add(number);
    free--;
    yield [number, [create(reasonOfNew(view), version)]];
  }
}

/** The version for tasks in new slots. They get a candidate only as part of its rollout. Undefined if they must wait. */
export const versionOfNew = ({
  tx,
  service,
  tasks,
}: Pick<View, "tx" | "service" | "tasks">): { readonly from?: TaskBase } | undefined => {
  const waits = service.waitsFor !== "";
  const stable = stableRevisionOf(service);
  if (isBetweenRuns(service) || (waits && isJob(service.spec))) return undefined;
  if (waits && !stable?.wasRunning && !tasks().some(isLive)) return undefined;
  if (stable === undefined || !isHeldBack(service)) return {};
  const spec = stable.isMigration ? undefined : withoutLiveSettings(stableTaskSpec(tx, service));
  return spec && { from: { spec, specVersion: stable.specVersion, attempts: 0, attemptsSince: 0 } };
};

/** Creates the missing tasks of a global service, and ends those on nodes that the service's constraints exclude. */
function* scaleGlobal(view: View): Iterable<SlotPlan> {
  const { tx, service } = view;
  const placement = service.spec?.task?.placement;
  /** Node id → slot. */
  const numbers = new Map<string, number>();
  const served = new Set<string>();
  for (const slot of view.slots().values()) {
    const nodeId = slot.tasks[0]!.fixedNodeId;
    const node = tx.get("node", nodeId);
    numbers.set(nodeId, slot.number);
    if (node === undefined || !matchesPlacement(node, placement))
      yield removal(slot, nodeReason(tx, nodeId, "constraint", "no longer satisfies the constraints"));
    else if (isOccupied(slot)) served.add(nodeId);
  }
  const version = versionOfNew(view);
  if (version === undefined) return;
  const taken = new Set(view.tasks().map((task) => task.slot));
  let next = 1;
  const newNumber = (): number => {
    while (taken.has(next)) next++;
    return next++;
  };
  for (const { id } of nodesFor(tx, service)) {
    if (served.has(id)) continue;
    yield [numbers.get(id) ?? newNumber(), [create(reasonOfNew(view), { ...version, fixedNodeId: id })]];
  }
}

/** After an update of a job, or when a scheduled run begins, all its tasks run again. */
function* repeatJob({ slots }: View): Iterable<SlotPlan> {
  for (const slot of slots().values()) {
    if (!isOccupied(slot) || !isOutdated(slot)) continue;
    const former = slot.tasks.filter((task) => isLive(task) || isFinal(task));
    yield [slot.number, former.map((task) => stop(task, NEW_RUN))];
  }
}

/** A slot in which a task has ended by itself this recently is removed before others. */
const RECENT_MS = 5 * 60_000;

/**
 * Chooses the slots to remove: first those without a running task, then those whose tasks keep failing, then those on the
 * nodes with the most slots of this service, then the highest numbers. Among running slots with data only the number counts:
 * a service that is created again has the lowest ones, and must find the current data there.
 */
const surplus = ({ tx, ctx }: View, slots: readonly Slot[], count: number, hasData: boolean): readonly Slot[] => {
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
