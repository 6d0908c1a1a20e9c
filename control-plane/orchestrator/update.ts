// The updater moves the slots of a service to its current spec, a few at a time. It reads the progress from the tasks
// and service.update_status, so a new leader continues where the old one stopped. It uses the leader's times from the
// log, so a wrong clock on a node can't delay an update.

import {
  formerSecretsOf,
  removedSecretOfService,
  withPresentSecrets,
} from "#control-plane/scheduler/present-secrets.ts";
import {
  FailureAction,
  RestartCondition,
  type Service,
  type Task,
  TaskState,
  UpdateConfig,
  UpdateOrder,
  UpdateState,
} from "#proto/gen/types.ts";
import { hasCanary } from "#proto/model/canary.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { isInProgress, isJob, isPaused, isRollback } from "#proto/model/service.ts";
import { changedAt, createdAt, hasExited, isLive, isRunning, isWorking, observed } from "#proto/model/task.ts";
import { withoutLiveSettings } from "#specs/policy/live-settings.ts";
import { formatDuration } from "#specs/quantities.ts";
import { isHeld, isHeldReplica } from "./needs-patience.ts";
import type { Pass } from "./pass.ts";
import { endedByItself } from "./restart.ts";
import { openingWarnings, protectionOf, serviceOpenings } from "./rollout/openings.ts";
import { previousOnPresentNetworks } from "./rollout/present-networks.ts";
import { routeConflicts, withSharedCertificates } from "./rollout/route-conflicts.ts";
import { byNumber, isCurrent, isOccupied, isOutdated, type Slot, sameSpec, settledSince } from "./slot.ts";
import { leavesNode } from "./takeover.ts";
import { imageWaitOf, isStable, nextStep, replaceTasks } from "./update-step.ts";
import { endTask } from "./write-task.ts";

/** The update settings of services without any: one task at a time, each monitored for 5 s. */
export const DEFAULT_UPDATE: UpdateConfig = UpdateConfig.fromPartial({ parallelism: 1, monitorMs: 5000 });

export const updateStateOf = ({ updateStatus }: Service): UpdateState =>
  updateStatus?.state ?? UpdateState.UPDATE_STATE_UNSPECIFIED;

export const updateConfigOf = (service: Service): UpdateConfig =>
  (isRollback(updateStateOf(service)) ? service.spec?.rollback : service.spec?.update) ?? DEFAULT_UPDATE;

/** No delay or monitor time is running for the slot, and it does not count as a failure of an update. */
export const isPastTrial = ({ service, ctx }: Pass, slot: Slot): boolean => {
  const { delayMs, monitorMs } = updateConfigOf(service);
  // Moves have the delay of updates, also after a rollback.
  const trialMs = Math.max(delayMs, monitorMs, service.spec?.update?.delayMs ?? 0);
  if (slot.live.some((task) => changedAt(task) + trialMs > ctx.now)) return false;
  const startedAt = isUpdating(service) ? service.updateStatus!.startedAt : ctx.now;
  return !slot.current.some((task) => hasFailed(task, startedAt));
};

export const update = (pass: Pass): void => {
  const { service, ctx } = pass;
  // Updated jobs run again (see `scale`).
  if (isJob(service.spec)) return;
  const slots = [...pass.slots().values()].filter(isOccupied);
  const outdated = slots.filter(isOutdated).sort(byNumber);
  const state = updateStateOf(service);
  const config = updateConfigOf(service);
  for (const slot of slots) {
    if (pass.isFull()) return;
    endDuplicates(pass, slot, config);
  }
  if (service.waitsFor !== "" || hasCanary(service))
    return void (isInProgress(state) && failsAtDeadline(pass, service, slots));
  if (isPaused(state)) return;
  const moving = isInProgress(state);
  if (!moving && outdated.length === 0) return;
  let running = service;
  // A node may return with an outdated task after a rollback. Only a user's update clears the status.
  if (state === UpdateState.UPDATE_ROLLBACK_COMPLETED)
    running = setStatus(pass, service, UpdateState.UPDATE_ROLLBACK_STARTED, service.updateStatus!.message);
  else if (!moving) running = setStatus(pass, service, UpdateState.UPDATE_UPDATING, "");
  // These slots may be on trial. The next run sees them, because the status has changed.
  if (pass.omitted.counts.new > 0) return;
  const startedAt = running.updateStatus?.startedAt ?? ctx.now;
  const failed = new Set(slots.filter((slot) => slot.current.some((task) => hasFailed(task, startedAt))));
  const withoutImage = outdated.filter((slot) => imageWaitOf(pass, slot)?.error !== undefined);
  for (const slot of withoutImage) failed.add(slot);
  const imageError = withoutImage[0] && imageWaitOf(pass, withoutImage[0])!.error;
  const tolerated = config.failureAction === FailureAction.FAILURE_CONTINUE ? 1 : config.maxFailureRatio;
  const total = slots.length + pass.omitted.size;
  if (failed.size > 0 && failed.size / total > tolerated)
    return void haltOrRollBack(pass, running, imageError ?? `${failed.size} of ${total} tasks failed`);
  const isDone = (slot: Slot): boolean => failed.has(slot) || isStable(pass, slot, config.monitorMs);
  const isComplete = outdated.length === 0 && slots.toSorted(byNumber).every(isDone);
  const waits = outdated.map((slot) => agentWaitOf(pass, slot));
  const possible = outdated.filter((_, i) => waits[i] === undefined);
  const { next, obstacle, isStuck } = nextStep(pass, config, slots, possible, failed, startedAt);
  if (isStuck) return void haltOrRollBack(pass, running, obstacle!.reason());
  const message = imageError ?? waits.find((wait) => wait !== undefined) ?? obstacle?.reason() ?? "";
  if (!isRollback(state)) running = setMessage(pass, running, message);
  if (isComplete) complete(pass, running, isRollback(state));
  else if (!failsAtDeadline(pass, running, slots)) replaceTasks(pass, config, next);
};

/**
 * Halts an update that has made no progress for the time of its deadline, and returns whether it did. Progress is that a new
 * task runs. Its delay and monitor time don't count, and neither does the time for which a canary is observed.
 */
const failsAtDeadline = (pass: Pass, service: Service, slots: readonly Slot[]): boolean => {
  const { deadlineMs, delayMs, monitorMs } = updateConfigOf(service);
  if (!deadlineMs) return false;
  const { startedAt, state, message, canary } = service.updateStatus!;
  const dueAt = canary?.observedSince && canary.observedSince + (service.spec?.canary?.forMs ?? 0);
  const known = Math.max(service.updateStatus!.progressAt ?? 0, canary?.promotedAt || dueAt || 0);
  const good = slots.filter(({ current }) => !current.some((task) => hasFailed(task, startedAt)));
  const arrivedAt = (slot: Slot): number =>
    settledSince(slot) === 0 ? Math.max(...slot.current.map(changedAt)) : (settledSince(slot) ?? 0);
  const progressAt = good.reduce((last, slot) => Math.max(last, arrivedAt(slot)), known);
  const at = (progressAt >= startedAt ? progressAt + Math.max(delayMs, monitorMs) : startedAt) + deadlineMs;
  if (at > pass.ctx.now) {
    if (progressAt > known)
      pass.tx.put("service", { ...service, updateStatus: { ...service.updateStatus!, progressAt } });
    pass.wake(at);
    return false;
  }
  const late = slots
    .toSorted(byNumber)
    .flatMap(({ current }) => current.filter((task) => isLive(task) && !isWorking(task)))[0];
  const cause = [
    service.waitsFor && `it waits for ${service.waitsFor}`,
    isRollback(state) ? "" : message,
    late && `${late.name} does not run yet${late.status?.error ? `: ${late.status.error}` : ""}`,
  ].find(Boolean);
  haltOrRollBack(pass, service, `no progress for ${formatDuration(deadlineMs)}${cause ? `, because ${cause}` : ""}`);
  return true;
};

/** Why a slot can't be updated now: its task must end first, and nobody can stop it. */
const agentWaitOf = ({ tx }: Pass, slot: Slot): string | undefined => {
  const task = slot.live.find((each) => isHeld(tx, each) && !isHeldReplica(tx, each));
  return task && `${task.name} waits for the agent of ${nodeNameOr(tx.get("node", task.nodeId), task.nodeId)}`;
};

/** An update or rollback is in progress, or was paused. */
export const isUpdating = (service: Service): boolean =>
  isInProgress(updateStateOf(service)) || isPaused(updateStateOf(service));

/** A task whose container has exited, as in a power loss, is worth less than one that has yet to start. */
const worthOf = (task: Task): number => (hasExited(task) ? -1 : Number(isRunning(task)));

/**
 * Leaves one task per slot. Outdated tasks stop as soon as a current one exists or, with start-first, runs. Of several
 * current tasks only one stays, preferably one that runs. Tasks that move to other nodes are left to `drain`, and replicas on
 * silent nodes to `replaceHeld`.
 */
const endDuplicates = (pass: Pass, slot: Slot, config: UpdateConfig): void => {
  const { tx } = pass;
  // Most slots have no duplicates.
  if (slot.live.length < 2) {
    for (const task of slot.live) if (isCurrent(pass, task)) adoptSpec(pass, task);
    return;
  }
  const current = slot.live.filter((task) => isCurrent(pass, task));
  const old = slot.live.filter((task) => !current.includes(task) && !isHeldReplica(tx, task));
  const ready = config.order !== UpdateOrder.START_FIRST || current.some(isWorking);
  if (current.length > 0 && ready) for (const task of old) endTask(tx, task, TaskState.TASK_SHUTDOWN);
  const [, ...duplicates] = current
    .filter((task) => !leavesNode(pass, task) && !isHeldReplica(tx, task))
    .sort((a, b) => worthOf(b) - worthOf(a) || createdAt(a) - createdAt(b));
  for (const task of duplicates) endTask(tx, task, TaskState.TASK_SHUTDOWN);
  for (const task of current) if (!duplicates.includes(task)) adoptSpec(pass, task);
};

/** A task that keeps running after a change of its service gets the new constraints and versions of files. */
const adoptSpec = ({ tx, service }: Pass, task: Task): void => {
  const { spec, specVersion } = service;
  if (task.specVersion === specVersion || sameSpec(task.spec, spec?.task)) return;
  tx.put("task", { ...task, spec: withoutLiveSettings(spec?.task), specVersion });
};

/**
 * The task was created by this update and ended by itself. A completed task failed only if its policy restarts it. The
 * restart of a node says nothing about the new version.
 */
export const hasFailed = (task: Task, startedAt: number): boolean => {
  if (!endedByItself(task) || task.status?.nodeRestarted || createdAt(task) < startedAt) return false;
  if (observed(task) !== TaskState.TASK_COMPLETE) return true;
  const condition = task.spec?.restart?.condition ?? RestartCondition.RESTART_ANY;
  return condition !== RestartCondition.RESTART_NONE && condition !== RestartCondition.RESTART_ON_FAILURE;
};

/** Rolls back to the previous spec if the failure action or a canary says so, its networks exist and its routes are free. Otherwise pauses. */
export const haltOrRollBack = (pass: Pick<Pass, "tx" | "ctx">, service: Service, reason: string): void => {
  if (isRollback(updateStateOf(service))) {
    // The message of an automatic rollback says what it has opened.
    const { message } = service.updateStatus!;
    const both = message === "" ? reason : `${reason}; it began because ${message}`;
    return void setStatus(pass, service, UpdateState.UPDATE_ROLLBACK_PAUSED, both);
  }
  const pause = (why: string): Service => setStatus(pass, service, UpdateState.UPDATE_PAUSED, why);
  const previous = previousOnPresentNetworks(pass.tx, service);
  const rollsBack = hasCanary(service) || updateConfigOf(service).failureAction === FailureAction.FAILURE_ROLLBACK;
  if (!rollsBack || previous === undefined) return void pause(reason);
  if (service.rotated) return void pause(`${reason}; no rollback: it would keep the new version of the secret`);
  const removed = removedSecretOfService(pass.tx, previous, service.spec);
  if (removed !== undefined) return void pause(`${reason}; no rollback: secret ${removed} was removed`);
  const spared = hasCanary(service) ? pass.tx.tasksOfService(service.id).filter(isRunning) : [];
  const [suspect] = spared.flatMap((task) => (task.isCanary ? [] : formerSecretsOf(pass.tx, task.spec)));
  if (suspect !== undefined) {
    const paused = pause(`${reason}; no rollback: it would give all replicas the new version of secret ${suspect}`);
    return void pass.tx.put("service", {
      ...paused,
      updateStatus: { ...paused.updateStatus!, suspectSecret: suspect },
    });
  }
  const own = new Set([service.id]);
  const spec = withSharedCertificates(pass.tx, { ...previous, task: withPresentSecrets(pass.tx, previous.task) }, own);
  const [conflict] = routeConflicts(pass.tx, spec, own);
  if (conflict !== undefined) return void pause(`${reason}; no rollback: ${conflict.reason}`);
  const back: Service = { ...service, spec, previousSpec: undefined, specVersion: service.specVersion + 1 };
  const openings = serviceOpenings(protectionOf(pass.tx, service.spec!), protectionOf(pass.tx, spec));
  setStatus(
    pass,
    back,
    UpdateState.UPDATE_ROLLBACK_STARTED,
    [reason, ...openingWarnings("rollback", openings)].join("; "),
  );
};

/** Keeps the message, so that users can see the reason of a completed rollback. */
const complete = (pass: Pass, service: Service, rollback: boolean): void => {
  const state = rollback ? UpdateState.UPDATE_ROLLBACK_COMPLETED : UpdateState.UPDATE_COMPLETED;
  setStatus(pass, service, state, service.updateStatus?.message ?? "");
};

/** Says why an update that tolerates failures does not end. */
const setMessage = ({ tx }: Pass, service: Service, message: string): Service => {
  if (service.updateStatus!.message === message) return service;
  const written: Service = { ...service, updateStatus: { ...service.updateStatus!, message } };
  tx.put("service", written);
  return written;
};

const setStatus = (
  { tx, ctx }: Pick<Pass, "tx" | "ctx">,
  service: Service,
  state: UpdateState,
  message: string,
): Service => {
  const begins = isInProgress(state);
  const startedAt = begins ? ctx.now : (service.updateStatus?.startedAt ?? ctx.now);
  const completedAt = begins ? 0 : ctx.now;
  const written: Service = { ...service, updateStatus: { state, startedAt, completedAt, message } };
  tx.put("service", written);
  return written;
};
