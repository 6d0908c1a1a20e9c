// Describes how far a service's rollout is, for users and scripts that wait for it. It uses the same predicates as the
// updater, so the phase is never WORKING when the orchestrator has nothing left to do.

import { wantedSlots } from "#control-plane/orchestrator/modes.ts";
import {
  byNumber,
  isFinal,
  isOccupied,
  isOutdated,
  type ServiceInState,
  type Slot,
  settledSince,
  slotsOf,
} from "#control-plane/orchestrator/slot.ts";
import { removedSecretOf, rotatedSecretOf } from "#control-plane/scheduler/present-secrets.ts";
import { RolloutPhase, type RolloutReason, ServiceRollout, type SlotRollout } from "#proto/gen/control.ts";
import { type Service, type Task, TaskState, UpdateState } from "#proto/gen/types.ts";
import { budgetWaitText } from "#proto/model/budget-wait.ts";
import { hasCanary } from "#proto/model/canary.ts";
import { isSilent, isUnanswered } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { isUpdateSuspended, stableSpecOf } from "#proto/model/revision.ts";
import {
  isBetweenRuns,
  isInProgress,
  isJob,
  isPaused,
  isRollback,
  isSkipped,
  shownStatusOf,
  showsRotation,
} from "#proto/model/service.ts";
import { byAge, hasExited, isLive, isRunning, isWanted, observed } from "#proto/model/task.ts";
import { PROGRAM_ENDED } from "#proto/model/task-error.ts";
import { awaitsFiles, filesErrorOf } from "#proto/model/task-files.ts";
import { progressOf } from "#proto/model/task-progress.ts";
import { isHeldBack } from "./stable-revision.ts";
import { ROTATED, updateConfigOf, updateReasonOf } from "./status.ts";

/** Larger services are described without single slots, because every change of a task sends the description again. */
const MAX_SLOTS = 20;

/** Phases that can still change while the newest tasks are monitored. The others are final. */
const MAY_CHANGE: readonly RolloutPhase[] = [
  RolloutPhase.ROLLOUT_WORKING,
  RolloutPhase.ROLLOUT_ARRIVED,
  RolloutPhase.ROLLOUT_ROLLED_BACK,
];

/**
 * The rollout status of a service.
 * @param tasks all tasks of the service
 * @param now the leader's time in ms
 * @param isAccepted the client accepts that the update does not proceed, so tasks of any version count as updated
 */
export const rolloutOf = (
  target: ServiceInState,
  tasks: readonly Task[],
  now: number,
  isAccepted = false,
): ServiceRollout => {
  const { service } = target;
  const known = isSkipped(service) ? [] : tasks.map((task) => asKnown(target, task));
  const sorted = [...slotsOf(target, known).values()].sort(byNumber);
  const versions = isAccepted ? sorted.map(withAnyVersion) : sorted;
  const isRotating = showsRotation(service) && isInProgress(service.rotation!.status!.state);
  const all = isRotating ? versions.map((slot) => withoutRotated(target, slot)) : versions;
  const slots = all.filter(isOccupied);
  const status = shownStatusOf(service);
  const state = isAccepted || status === undefined ? UpdateState.UPDATE_COMPLETED : status.state;
  // A slot whose task has just ended is not occupied until the orchestrator's next pass, but still belongs here.
  const described = all.filter((slot) => isOccupied(slot) || slot.tasks.some(isWanted)).map(describeSlot);
  const newest = slots.reduce((latest, slot) => Math.max(latest, settledSince(slot) ?? 0), 0);
  const desired = wantedSlots(target.tx, service, slots);
  const phase = phaseOf(service, slots, state, desired);
  const reasons = countReasons(described);
  if (state === UpdateState.UPDATE_UPDATING && status!.message !== "")
    reasons.push({ error: status!.message, slots: slots.filter(isOutdated).length });
  for (const { name, budgetWait } of tasks)
    if (budgetWait?.change === (showsRotation(service) ? ROTATED : updateReasonOf(service)).code)
      reasons.push({ error: `${name} ${budgetWaitText(budgetWait)}`, slots: 1 });
  return ServiceRollout.fromPartial({
    phase,
    stableInMs: MAY_CHANGE.includes(phase) ? Math.max(0, newest + updateConfigOf(service).monitorMs - now) : 0,
    isCanary: hasCanary(service) || undefined,
    isWaiting: service.waitsFor !== "" || undefined,
    desired,
    running: slots.filter((slot) => slot.live.some(isRunning)).length,
    outdated: slots.filter(runsOnlyOutdated).length,
    updated: slots.filter(
      (slot) => slot.live.length > 0 && settledSince(slot) !== undefined && !slot.live.some(lacksFiles),
    ).length,
    // The orchestrator marks the end of a job's task only in its next pass. Until then it would count as lost.
    completed: all.filter((slot) => hasCompleted(slot) || (isJob(service.spec) && lastHasCompleted(slot))).length,
    removedSecret: isHeldBack(service)
      ? removedSecretOf(target.tx, stableSpecOf(service)?.task, service.spec?.task)
      : undefined,
    rollingBack: isRollback(state) && state !== UpdateState.UPDATE_ROLLBACK_COMPLETED,
    message: status?.message ?? "",
    slots: described.length > MAX_SLOTS ? [] : described,
    progress: described.find(({ progress }) => progress !== undefined)?.progress,
    failing: described.filter(({ error }) => error !== "").length,
    restarts: all.reduce((most, slot) => Math.max(most, endlessRestarts(slot)), 0),
    reasons: service.waitsFor === "" ? reasons : [{ error: `waits for ${service.waitsFor}`, slots: desired }],
  });
};

/** The rollout of a rotation alone, without the update beside it and the replicas that were down before. */
export const rotationRolloutOf = (
  { tx, service }: ServiceInState,
  tasks: readonly Task[],
  now: number,
): ServiceRollout => {
  const { status, downSlots } = service.rotation!;
  const replicas = tasks.filter((task) => !task.isCanary && !downSlots.includes(task.slot));
  const alone = { ...service, updateStatus: undefined, waitsFor: "", blocked: false };
  const rollout = { ...rolloutOf({ tx, service: alone }, replicas, now, true), message: status!.message };
  const live = replicas.filter(isLive);
  if (isPaused(status!.state)) return { ...rollout, phase: RolloutPhase.ROLLOUT_PAUSED, stableInMs: 0 };
  if (live.some((task) => filesErrorOf(task) !== undefined)) return { ...rollout, phase: RolloutPhase.ROLLOUT_FAILED };
  const isWorking = isInProgress(status!.state) || live.some(awaitsFiles);
  if (isWorking) return { ...rollout, phase: RolloutPhase.ROLLOUT_WORKING };
  return { ...rollout, phase: RolloutPhase.ROLLOUT_ARRIVED, stableInMs: 0 };
};

/** Counts tasks of all versions as current. A running one decides, because its successor may never start. */
const withAnyVersion = (slot: Slot): Slot => {
  const running = slot.live.filter(isRunning);
  return { ...slot, current: running.length > 0 ? running : slot.tasks };
};

const withoutRotated = ({ tx, service }: ServiceInState, slot: Slot): Slot => ({
  ...slot,
  current: slot.current.filter(({ spec }) => rotatedSecretOf(tx, service, spec) === undefined),
});

/** A task that keeps its slot only because the leader is in doubt does not count as running. */
const asKnown = ({ tx }: ServiceInState, task: Task): Task => {
  const node = tx.get("node", task.nodeId);
  const isInDoubt = isUnanswered(node, task.id) || (hasExited(task) && isSilent(node));
  if (!isInDoubt || !isRunning(task)) return task;
  const error = `${nodeName(node!)} is down, and the task ${hasExited(task) ? "has exited" : "does not answer"}`;
  return { ...task, status: { ...task.status!, state: TaskState.TASK_ASSIGNED, error } };
};

const lacksFiles = (task: Task): boolean => awaitsFiles(task) || filesErrorOf(task) !== undefined;

const runsOnlyOutdated = ({ live, current }: Slot): boolean =>
  live.some(isRunning) && !current.some((task) => isRunning(task) && !lacksFiles(task));

const phaseOf = (service: Service, slots: readonly Slot[], state: UpdateState, desired: number): RolloutPhase => {
  if (service.pendingDelete) return RolloutPhase.ROLLOUT_REMOVED;
  if (service.blocked) return RolloutPhase.ROLLOUT_BLOCKED;
  if (isPaused(state) && desired > 0) return RolloutPhase.ROLLOUT_PAUSED;
  const keepsFormerFiles = (task: Task): boolean => task.specVersion === service.specVersion && !!filesErrorOf(task);
  if (slots.some(({ live }) => live.some(keepsFormerFiles))) return RolloutPhase.ROLLOUT_FAILED;
  const isRolling = isInProgress(state) && !isUpdateSuspended(service);
  if (isRolling || slots.some(isOutdated)) return RolloutPhase.ROLLOUT_WORKING;
  if (slots.some((slot) => slot.finished && !hasCompleted(slot))) return RolloutPhase.ROLLOUT_FAILED;
  if (slots.some(({ live }) => live.some(lacksFiles))) return RolloutPhase.ROLLOUT_WORKING;
  if (isBetweenRuns(service)) return RolloutPhase.ROLLOUT_ARRIVED;
  const settled = slots.every((slot) => (isJob(service.spec) ? slot.finished : settledSince(slot) !== undefined));
  if (!settled || slots.length !== desired) return RolloutPhase.ROLLOUT_WORKING;
  // Only an automatic rollback has a message. A later update by the user clears the status.
  const rolledBack = state === UpdateState.UPDATE_ROLLBACK_COMPLETED && service.updateStatus?.message !== "";
  return rolledBack ? RolloutPhase.ROLLOUT_ROLLED_BACK : RolloutPhase.ROLLOUT_ARRIVED;
};

/** The task of the current spec that records the outcome of a finished slot, or else the newest one. */
const lastTask = (slot: Slot): Task | undefined =>
  slot.current.toSorted((a, b) => Number(isFinal(b)) - Number(isFinal(a)) || byAge(a, b))[0];

const lastHasCompleted = (slot: Slot): boolean => {
  const last = lastTask(slot);
  return last !== undefined && observed(last) === TaskState.TASK_COMPLETE;
};

const hasCompleted = (slot: Slot): boolean => slot.finished && lastHasCompleted(slot);

/** 0 if the slot's task runs, or if the restart policy ends the restarts. With a window it may never do that. */
const endlessRestarts = (slot: Slot): number => {
  const task = slot.current.find(isWanted);
  if (task === undefined || isRunning(task)) return 0;
  const { maxAttempts = 0, windowMs = 0 } = task.spec?.restart ?? {};
  return maxAttempts === 0 || windowMs !== 0 ? task.attempts : 0;
};

const describeSlot = (slot: Slot): SlotRollout => {
  const current = [...slot.current].sort((a, b) => Number(isLive(b)) - Number(isLive(a)) || byAge(a, b));
  const shown = current[0];
  const old = slot.live.find((task) => isRunning(task) && !current.includes(task));
  const state = shown === undefined ? TaskState.TASK_NEW : observed(shown);
  const healthy = (shown !== undefined && isRunning(shown)) || hasCompleted(slot);
  const error = healthy
    ? (filesErrorOf(shown!) ?? "")
    : current.map((task) => errorOf(task, shown)).find((text) => text !== "");
  const common = { slot: slot.number, progress: shown && progressOf(shown) };
  if (old !== undefined) return { ...common, state: observed(old), outdated: true, error: error ?? "" };
  return { ...common, state, outdated: false, error: error ?? reasonOfEnd(slot, shown) };
};

/** The reason for a restart is not always an error. `shown` is the newest task of the slot. */
const errorOf = (task: Task, shown: Task | undefined): string => {
  const wasRestarted = task !== shown && (shown?.attempts ?? 0) > 0 && observed(task) === TaskState.TASK_COMPLETE;
  return task.status?.error || (wasRestarted ? PROGRAM_ENDED : "");
};

/** Describes the end of a task that was stopped, for example on a drained node. Such a task has no error. */
const reasonOfEnd = (slot: Slot, task: Task | undefined): string => {
  const stopped = slot.finished && task !== undefined && !hasCompleted(slot);
  return stopped ? "the task was stopped, and its restart condition allows no restart" : "";
};

const countReasons = (slots: readonly SlotRollout[]): RolloutReason[] =>
  [...Map.groupBy(slots, ({ error }) => error)]
    .filter(([error]) => error !== "")
    .map(([error, same]) => ({ error, slots: same.length }))
    .sort((a, b) => b.slots - a.slots);
