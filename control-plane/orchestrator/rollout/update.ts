// Begins, pauses, resumes and completes updates. It reads the progress from the tasks and service.update_status, so a new leader
// continues where the old one stopped. It uses the leader's times from the log, so a wrong clock on a node can't delay an update.

import { createRoom } from "#control-plane/scheduler/replacement.ts";
import { FailureAction, type Service, StableRevision, UpdateState } from "#proto/gen/types.ts";
import { hasCanary } from "#proto/model/canary.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { isUpdateSuspended } from "#proto/model/revision.ts";
import { isInProgress, isJob, isPaused, isRollback } from "#proto/model/service.ts";
import { changedAt } from "#proto/model/task.ts";
import type { ClassifiedSlot } from "../classify.ts";
import type { Pass, View } from "../pass.ts";
import { byNumber, isOccupied, isOutdated, type Slot } from "../slot.ts";
import { type Batch, EMPTY_BATCH, imageWaitOf, isStable, nextBatch, type Progress, reserveFor } from "./batch.ts";
import { haltAtDeadline } from "./deadline.ts";
import { haltOrRollBack, hasFailed } from "./failure.ts";
import { amendStatus, isUpdating, setStatus, updateConfigOf, updateStateOf } from "./status.ts";
import { withApproved } from "./unpromoted.ts";

/** A pause may last for weeks, and each search for a node reads all of them. So changes within this time share one search. */
const RECHECK_MS = 2_000;

/** No delay or monitor time is running for the slot, and it does not count as a failure of an update. */
export const isPastTrial = ({ service, ctx }: View, slot: Slot): boolean => {
  const { delayMs, monitorMs } = updateConfigOf(service);
  // Moves have the delay of updates, also after a rollback.
  const trialMs = Math.max(delayMs, monitorMs, service.spec?.update?.delayMs ?? 0);
  if (slot.live.some((task) => changedAt(task) + trialMs > ctx.now)) return false;
  const startedAt = isUpdating(service) ? service.updateStatus!.startedAt : ctx.now;
  return !slot.current.some((task) => hasFailed(task, startedAt));
};

type Slots = Pick<Progress, "replicas" | "outdated" | "evicted">;

const imageErrorOf = (view: View, slot: Slot): string | undefined => imageWaitOf(view, slot)?.error;

export const progressOf = (view: View, startedAt: number, { replicas, outdated, evicted }: Slots): Progress => {
  const failed = [
    ...replicas.filter(({ current }) => current.some((task) => hasFailed(task, startedAt))),
    ...outdated.filter((slot) => imageErrorOf(view, slot) !== undefined),
  ];
  const possible = outdated.filter(({ stuck }) => stuck.length === 0);
  return { startedAt, replicas, outdated: possible, evicted, failed: new Set(failed.map(({ number }) => number)) };
};

/** Undefined while the settings tolerate the failures. */
const failureOf = ({ service, omitted }: View, { replicas, failed }: Progress): string | undefined => {
  const { failureAction, maxFailureRatio } = updateConfigOf(service);
  const tolerated = failureAction === FailureAction.FAILURE_CONTINUE ? 1 : maxFailureRatio;
  const total = replicas.length + omitted.size;
  return failed.size > 0 && failed.size / total > tolerated ? `${failed.size} of ${total} tasks failed` : undefined;
};

/** Why a slot can't be updated now: its task must end first, and nobody can stop it. */
const agentWaitOf = ({ tx }: View, outdated: readonly ClassifiedSlot[]): string | undefined => {
  const task = outdated.find(({ stuck }) => stuck.length > 0)?.stuck[0];
  return task && `${task.name} waits for the agent of ${nodeNameOr(tx.get("node", task.nodeId), task.nodeId)}`;
};

/** Returns the service with an update in progress. Only a user's update clears the status of a rollback. */
const begin = (pass: Pass): Service => {
  const { service } = pass;
  const state = updateStateOf(service);
  if (isInProgress(state)) return service;
  // A node has returned with an outdated task.
  if (state === UpdateState.UPDATE_ROLLBACK_COMPLETED)
    return setStatus(pass, service, UpdateState.UPDATE_ROLLBACK_STARTED, service.updateStatus!.message);
  const begun = setStatus(pass, service, UpdateState.UPDATE_UPDATING, "");
  const isProven = state === UpdateState.UPDATE_COMPLETED || service.rotated;
  const stable = StableRevision.fromPartial({ specVersion: service.specVersion - (isProven ? 0 : 1) });
  return amendStatus(pass.tx, begun, { stable });
};

/** The version has not failed, so a pause is marked as one that may end by itself. */
const haltAtObstacle = (pass: Pass, service: Service, reason: string): void => {
  const halted = haltOrRollBack(pass, service, reason);
  const resumeMessage = isRollback(updateStateOf(service)) ? service.updateStatus!.message : "";
  if (isPaused(updateStateOf(halted))) amendStatus(pass.tx, halted, { resumeMessage });
};

/** Continues an update that only an obstacle has paused, once a replacement can really run. The write causes another run. */
const resume = (pass: Pass, slots: Slots): void => {
  const { tx, ctx, service } = pass;
  const { resumeMessage, state: paused } = service.updateStatus!;
  if (resumeMessage === undefined) return;
  if (slots.outdated.length > 0) {
    const room = createRoom(tx);
    const batch = nextBatch(pass, progressOf(pass, service.updateStatus!.startedAt, slots));
    pass.awaitRoom(ctx.now + RECHECK_MS);
    if (batch.slots.every((slot) => reserveFor(pass, room, slot) !== undefined)) return;
  }
  const state = isRollback(paused) ? UpdateState.UPDATE_ROLLBACK_STARTED : UpdateState.UPDATE_UPDATING;
  // Earlier failures still count, but the time of the pause does not.
  const progressAt = updateConfigOf(service).deadlineMs ? ctx.now : undefined;
  amendStatus(tx, service, { state, message: resumeMessage, completedAt: 0, progressAt });
};

/** Keeps the message, so that users can see the reason of a completed rollback. */
const complete = (pass: Pass, service: Service): void => {
  const { state, message } = service.updateStatus!;
  const completed = isRollback(state) ? UpdateState.UPDATE_ROLLBACK_COMPLETED : UpdateState.UPDATE_COMPLETED;
  setStatus(pass, { ...withApproved(pass.tx, service), abandonedMigrations: undefined }, completed, message);
};

/** Says why an update does not end. The message of a rollback says why it began. */
const setMessage = ({ tx }: Pass, service: Service, message: string): Service => {
  const status = service.updateStatus!;
  return isRollback(status.state) || status.message === message ? service : amendStatus(tx, service, { message });
};

const proceed = (pass: Pass, slots: Slots): Batch => {
  const { replicas, outdated } = slots;
  const begun = begin(pass);
  // These slots may be on trial. The next run sees them, because the status has changed.
  if (pass.omitted.counts.new > 0) return EMPTY_BATCH;
  const progress = progressOf(pass, begun.updateStatus!.startedAt, slots);
  const imageError = outdated.map((slot) => imageErrorOf(pass, slot)).find((error) => error !== undefined);
  const failure = failureOf(pass, progress);
  if (failure !== undefined) {
    haltOrRollBack(pass, begun, imageError ?? failure);
    return EMPTY_BATCH;
  }
  const batch = nextBatch(pass, progress);
  if (batch.isStuck) {
    haltAtObstacle(pass, begun, batch.obstacle!.reason());
    return EMPTY_BATCH;
  }
  const service = setMessage(pass, begun, imageError ?? agentWaitOf(pass, outdated) ?? batch.obstacle?.reason() ?? "");
  const { monitorMs } = updateConfigOf(service);
  const isDone = (slot: Slot): boolean => progress.failed.has(slot.number) || isStable(pass, slot, monitorMs);
  if (outdated.length === 0 && replicas.toSorted(byNumber).every(isDone)) {
    complete(pass, service);
    return EMPTY_BATCH;
  }
  return haltAtDeadline(pass, service, replicas) ? EMPTY_BATCH : batch;
};

/**
 * Writes the status of the service's update, and returns the slots that should be updated now. It writes no task.
 * @param evicted the slots that other changes want to stop
 */
export const advanceUpdate = (pass: Pass, evicted: ReadonlySet<ClassifiedSlot>): Batch => {
  const { service } = pass;
  if (isJob(service.spec) || isUpdateSuspended(service)) return EMPTY_BATCH;
  const replicas = [...pass.slots().values()].filter(isOccupied);
  const slots = { replicas, outdated: replicas.filter(isOutdated).sort(byNumber), evicted };
  const state = updateStateOf(service);
  if (service.waitsFor !== "" || hasCanary(service)) {
    if (isInProgress(state)) haltAtDeadline(pass, service, replicas);
  } else if (isPaused(state)) resume(pass, slots);
  else if (isInProgress(state) || slots.outdated.length > 0) return proceed(pass, slots);
  return EMPTY_BATCH;
};
