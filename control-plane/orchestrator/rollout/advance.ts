// The engine of updates, rollbacks and rotations. It reads the progress from the tasks and the status, so a new leader continues
// where the old one stopped. It uses the leader's times from the log, so a wrong clock on a node can't delay it. It writes nothing.

import { createRoom } from "#control-plane/scheduler/replacement.ts";
import { FailureAction, UpdateState, type UpdateStatus } from "#proto/gen/types.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { isRollback } from "#proto/model/service.ts";
import { changedAt } from "#proto/model/task.ts";
import type { ClassifiedSlot } from "../classify.ts";
import type { View } from "../pass.ts";
import { byNumber, isOccupied, isOutdated, type Slot } from "../slot.ts";
import { type Batch, EMPTY_BATCH, imageWaitOf, isStable, nextBatch, type Progress, reserveFor } from "./batch.ts";
import { checkDeadline } from "./deadline.ts";
import { hasFailed } from "./failure.ts";
import { isUpdating, updateConfigOf } from "./status.ts";

/** A pause may last for weeks, and each search for a node reads all of them. So changes within this time share one search. */
const RECHECK_MS = 2_000;

/** What the caller should write and do. */
export type Advance = {
  readonly status: UpdateStatus;
  readonly batch: Batch;
  /** Why it can't go on. */
  readonly failure?: string | undefined;
  /** Nothing has failed, so a pause may end by itself. */
  readonly isObstacle?: true;
  readonly isDone?: true;
};

export type Slots = Pick<Progress, "replicas" | "outdated" | "evicted"> & {
  /** The numbers of the slots that are down for another reason. They hold nothing back. */
  readonly excused?: readonly number[];
};

/** @param evicted the slots that other changes want to stop */
export const slotsToAdvance = ({ slots }: View, evicted: ReadonlySet<ClassifiedSlot>): Slots => {
  const replicas = [...slots().values()].filter(isOccupied);
  return { replicas, outdated: replicas.filter(isOutdated).sort(byNumber), evicted };
};

/** No delay or monitor time is running for the slot, and it does not count as a failure of an update. */
export const isPastTrial = ({ service, ctx }: View, slot: Slot): boolean => {
  const { delayMs, monitorMs } = updateConfigOf(service);
  // Moves have the delay of updates, also after a rollback.
  const trialMs = Math.max(delayMs, monitorMs, service.spec?.update?.delayMs ?? 0);
  if (slot.live.some((task) => changedAt(task) + trialMs > ctx.now)) return false;
  const startedAt = isUpdating(service) ? service.updateStatus!.startedAt : ctx.now;
  return !slot.current.some((task) => hasFailed(task, startedAt));
};

const imageErrorOf = (view: View, slot: Slot): string | undefined => imageWaitOf(view, slot)?.error;

const progressOf = (view: View, { replicas, outdated, evicted, excused = [] }: Slots): Progress => {
  const { startedAt } = view.service.updateStatus!;
  const failed = [
    ...replicas.filter(({ current }) => current.some((task) => hasFailed(task, startedAt))),
    ...outdated.filter((slot) => imageErrorOf(view, slot) !== undefined),
  ].map(({ number }) => number);
  const possible = outdated.filter(({ stuck }) => stuck.length === 0);
  return { startedAt, replicas, outdated: possible, evicted, failed: new Set([...failed, ...excused]) };
};

/** Undefined while the settings tolerate the failures. */
const failureOf = (
  { service, omitted }: View,
  { replicas, excused = [] }: Slots,
  { failed }: Progress,
): string | undefined => {
  const { failureAction, maxFailureRatio } = updateConfigOf(service);
  const tolerated = failureAction === FailureAction.FAILURE_CONTINUE ? 1 : maxFailureRatio;
  const [count, total] = [failed.size - excused.length, replicas.length + omitted.size];
  return count > 0 && count / total > tolerated ? `${count} of ${total} tasks failed` : undefined;
};

/** Why a slot can't be updated now: its task must end first, and nobody can stop it. */
const agentWaitOf = ({ tx }: View, outdated: readonly ClassifiedSlot[]): string | undefined => {
  const task = outdated.find(({ stuck }) => stuck.length > 0)?.stuck[0];
  return task && `${task.name} waits for the agent of ${nodeNameOr(tx.get("node", task.nodeId), task.nodeId)}`;
};

/** For a paused rollout. If only an obstacle has paused it, it continues once a replacement can really run. */
export const resume = (view: View, slots: Slots): Advance => {
  const { tx, ctx, service } = view;
  const paused = { status: service.updateStatus!, batch: EMPTY_BATCH };
  const { resumeMessage } = paused.status;
  if (resumeMessage === undefined) return paused;
  if (slots.outdated.length > 0) {
    const room = createRoom(tx);
    const batch = nextBatch(view, progressOf(view, slots));
    view.awaitRoom(ctx.now + RECHECK_MS);
    if (batch.slots.every((slot) => reserveFor(view, room, slot) !== undefined)) return paused;
  }
  const state = isRollback(paused.status.state) ? UpdateState.UPDATE_ROLLBACK_STARTED : UpdateState.UPDATE_UPDATING;
  // Earlier failures still count, but the time of the pause does not.
  const progressAt = updateConfigOf(service).deadlineMs ? ctx.now : undefined;
  return { ...paused, status: { ...paused.status, state, message: resumeMessage, completedAt: 0, progressAt } };
};

/** For a rollout in progress. */
export const proceed = (view: View, slots: Slots): Advance => {
  const { service } = view;
  const { replicas, outdated } = slots;
  const idle = { status: service.updateStatus!, batch: EMPTY_BATCH };
  // These slots may be on trial. The next run sees them, because the status has changed.
  if (view.omitted.counts.new > 0) return idle;
  const progress = progressOf(view, slots);
  const imageError = outdated.map((slot) => imageErrorOf(view, slot)).find((error) => error !== undefined);
  const failure = failureOf(view, slots, progress);
  if (failure !== undefined) return { ...idle, failure: imageError ?? failure };
  const batch = nextBatch(view, progress);
  if (batch.isStuck) return { ...idle, failure: batch.obstacle!.reason(), isObstacle: true };
  // The message of an update says why it does not end. That of a rollback says why it began.
  const message = imageError ?? agentWaitOf(view, outdated) ?? batch.obstacle?.reason() ?? "";
  const status = isRollback(idle.status.state) ? idle.status : { ...idle.status, message };
  const { monitorMs } = updateConfigOf(service);
  const isDone = (slot: Slot): boolean => progress.failed.has(slot.number) || isStable(view, slot, monitorMs);
  if (outdated.length === 0 && replicas.toSorted(byNumber).every(isDone)) return { ...idle, status, isDone: true };
  const checked = checkDeadline(view, status, replicas);
  return { ...checked, batch: checked.failure === undefined ? batch : EMPTY_BATCH };
};
