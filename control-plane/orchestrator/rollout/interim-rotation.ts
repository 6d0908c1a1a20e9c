// A rotation is part of the candidate, which may wait for a failed migration for days. Meanwhile, the replicas get the new value
// with the versions that they have. That is paced like an update, and pauses at the first failure, so a wrong value does not spread.

import { sameData } from "#base/same-data.ts";
import { redeployedSecretOf, withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { InterimRotation, Service, Task } from "#proto/gen/types.ts";
import { stableSpecOf } from "#proto/model/revision.ts";
import { createdAt, isAssigned, isLive } from "#proto/model/task.ts";
import { formatDuration } from "#specs/quantities.ts";
import type { ClassifiedSlot } from "../classify.ts";
import type { Pass, View } from "../pass.ts";
import { byNumber, isFinal, isOccupied, isOutdated, withNewFiles } from "../slot.ts";
import { type Batch, EMPTY_BATCH, imageWaitOf, isRetried, isStable, nextBatch, type Progress } from "./batch.ts";
import { stableTaskSpec } from "./stable-revision.ts";
import { updateConfigOf } from "./status.ts";
import { progressOf } from "./update.ts";

export type RotationStep = {
  /** In its slots, all tasks are current that need no replacement for the rotation. */
  readonly view: View;
  readonly batch: Batch;
  readonly evicted: ReadonlySet<ClassifiedSlot>;
};

export const isRotating = ({ interimRotation }: Service): boolean =>
  interimRotation?.failure === "" && !interimRotation.isOver;

export const hasFormerSecret = (tx: ReadTx, { spec }: Task): boolean => withPresentSecrets(tx, spec) !== spec;

/** A repeated rotation also answers for the tasks of the attempt before it. */
const isOfRotation = (task: Task, { startedAt, downSlots }: InterimRotation): boolean =>
  createdAt(task) >= startedAt || !downSlots.includes(task.slot);

/** A running container can take over the secrets with a signal. */
const needsReplacement = (tx: ReadTx, task: Task): boolean => {
  const present = withPresentSecrets(tx, task.spec!);
  if (present === task.spec) return false;
  return !isLive(task) || !isAssigned(task) || !sameData(withNewFiles(task.spec!, present), present);
};

const record = ({ tx, service }: Pass, interimRotation: InterimRotation | undefined): undefined => {
  tx.put("service", { ...tx.get("service", service.id)!, interimRotation });
};

const failureOf = (view: View, { failed, replicas }: Progress, { downSlots }: InterimRotation): string | undefined => {
  const slot = replicas.find(({ number }) => failed.has(number) && !downSlots.includes(number));
  return slot && (imageWaitOf(view, slot)?.error ?? `${slot.tasks[0]!.name} has failed`);
};

/** Names a new task that has missed the deadline of updates. Otherwise schedules a run for that time. */
const lateTaskOf = (
  { service, ctx, wake }: View,
  { replicas, failed }: Progress,
  status: InterimRotation,
): string | undefined => {
  const { deadlineMs } = updateConfigOf(service);
  if (!deadlineMs) return undefined;
  for (const task of replicas.flatMap(({ number, starting }) => (failed.has(number) ? [] : starting))) {
    if (!isOfRotation(task, status)) continue;
    const dueAt = Math.max(createdAt(task), status.startedAt) + deadlineMs;
    if (dueAt <= ctx.now) return `${task.name} does not run after ${formatDuration(deadlineMs)}`;
    wake(dueAt);
  }
  return undefined;
};

const isBehind = (tx: ReadTx, slot: ClassifiedSlot): boolean =>
  isOutdated(slot) || slot.live.some((task) => hasFormerSecret(tx, task));

const isOver = (view: View, { replicas, failed }: Progress, status: InterimRotation): boolean => {
  const isTried = (slot: ClassifiedSlot, task: Task): boolean =>
    isOfRotation(task, status) && (isAssigned(task) || task.replacesRunning || isRetried(slot));
  const { monitorMs } = updateConfigOf(view.service);
  const isOnTrial = (slot: ClassifiedSlot): boolean =>
    slot.live.some((task) => isTried(slot, task)) && !failed.has(slot.number) && !isStable(view, slot, monitorMs);
  return !replicas.some((slot) => isBehind(view.tx, slot) || isOnTrial(slot));
};

/**
 * Writes `service.interim_rotation`, and returns what should be done for it now. It writes no task.
 * @param others the slots that other changes want to stop
 */
export const advanceRotation = (pass: Pass, others: ReadonlySet<ClassifiedSlot>): RotationStep | undefined => {
  const { tx, service } = pass;
  const status = service.interimRotation;
  if (status === undefined) return undefined;
  if (service.waitsFor === "") return record(pass, undefined);

  const slots = new Map<number, ClassifiedSlot>();
  for (const [number, slot] of pass.slots())
    slots.set(number, { ...slot, current: slot.tasks.filter((task) => !needsReplacement(tx, task)) });
  const task = stableTaskSpec(tx, service);
  const spec = { ...service.spec!, task, update: stableSpecOf(service)?.update };
  const view: View = { ...pass, service: { ...service, spec }, slots: () => slots };
  const evicted = new Set([...others].map(({ number }) => slots.get(number)!));
  const step = (batch: Batch): RotationStep => ({ view, batch, evicted });
  const pause = (failure: string, secret = status.secret): RotationStep => {
    record(pass, { ...status, failure, secret });
    return step(EMPTY_BATCH);
  };
  const replicas = [...slots.values()].filter(isOccupied).sort(byNumber);
  if (status.isOver) {
    const isDue = replicas.some((slot) => isBehind(tx, slot));
    return isDue ? record(pass, { ...status, startedAt: pass.ctx.now, isOver: false }) : undefined;
  }
  if (status.failure !== "") return step(EMPTY_BATCH);
  if (task === undefined) return pause("the version that runs needs a network or right that was removed");
  const [redeployed] = replicas.flatMap(({ tasks }) =>
    tasks.flatMap((each) => ((isLive(each) || isFinal(each)) && redeployedSecretOf(tx, each.spec)) || []),
  );
  if (redeployed !== undefined)
    return pause(`a deployment has brought another value of secret ${redeployed}`, redeployed);

  const progress = progressOf(view, status.startedAt, { replicas, outdated: replicas.filter(isOutdated), evicted });
  const failure = failureOf(view, progress, status) ?? lateTaskOf(view, progress, status);
  if (failure !== undefined) return pause(failure);
  if (isOver(view, progress, status)) return record(pass, { ...status, isOver: true });
  const batch = nextBatch(view, progress);
  return batch.isStuck ? pause(batch.obstacle!.reason()) : step(batch);
};
