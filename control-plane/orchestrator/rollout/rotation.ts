// A rotation restarts whichever revision runs, one replica first, and pauses at a failure. It is no change of the spec, so it
// has a status of its own. The engine of updates works on a view in which the tasks with a rotated secret are the outdated ones.

import { sameData } from "#base/same-data.ts";
import { rotatedSecretOf, withRotatedSecrets } from "#control-plane/scheduler/present-secrets.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { FailureAction, type Rotation, type Service, type Task, TaskState, UpdateState } from "#proto/gen/types.ts";
import { hasCandidate, stableSpecOf } from "#proto/model/revision.ts";
import { isInProgress, isJob, isPaused, isUnfinished, showsRotation, suspectSinceOf } from "#proto/model/service.ts";
import { isAssigned, isLive, isWorking, observed } from "#proto/model/task.ts";
import type { ClassifiedSlot } from "../classify.ts";
import type { Pass, View } from "../pass.ts";
import { isFinal, type ServiceInState, withNewFiles } from "../slot.ts";
import { type Advance, proceed, resume, slotsToAdvance } from "./advance.ts";
import type { Batch } from "./batch.ts";
import { awaitsJudgement } from "./judgement.ts";
import { isMigration } from "./migrations.ts";
import { stableTaskSpec } from "./stable-revision.ts";
import { DEFAULT_UPDATE, nextStatus } from "./status.ts";
import { isProceeding } from "./update.ts";

export type RotationStep = {
  readonly view: View;
  readonly batch: Batch;
  readonly evicted: ReadonlySet<ClassifiedSlot>;
};

/** It runs, or keeps its slot after it has failed for good. */
const holdsSlot = (task: Task): boolean =>
  isLive(task) || (isFinal(task) && observed(task) !== TaskState.TASK_COMPLETE);

/** Whether the task has a rotated secret that it can't take over with a signal. */
export const needsRestart = ({ tx, service }: ServiceInState, task: Task): boolean => {
  const present = withRotatedSecrets(tx, service, task.spec!);
  if (present === task.spec) return false;
  return !isLive(task) || !isAssigned(task) || !sameData(withNewFiles(task.spec!, present), present);
};

/** The name of a rotated secret that a replica still has. Jobs and migrations get the new value with their next run. */
export const dueSecretOf = (tx: ReadTx, service: Service, tasks: readonly Task[]): string | undefined => {
  const names = tasks.values().map((task) => (holdsSlot(task) ? rotatedSecretOf(tx, service, task.spec) : undefined));
  const name = names.find((each) => each !== undefined);
  return name === undefined || isJob(service.spec) || isMigration(tx, service) ? undefined : name;
};

/** Beside a candidate, replicas may be down because of its release. Those that an earlier attempt has taken down are not. */
const downSlotsOf = (tx: ReadTx, service: Service): number[] => {
  if (!hasCandidate(service)) return [];
  if (isUnfinished(service.rotation?.status)) return service.rotation!.downSlots;
  const isUp = (task: Task): boolean => isWorking(task) && task.downSince === undefined;
  const slots = Map.groupBy(tx.tasksOfService(service.id).filter(holdsSlot), ({ slot }) => slot);
  return [...slots].flatMap(([number, tasks]) => (tasks.some(isUp) ? [] : number));
};

/** @param secret its name */
export const beginRotation = (tx: ReadTx, service: Service, secret: string, now: number): Rotation => ({
  status: nextStatus(undefined, UpdateState.UPDATE_UPDATING, "", now),
  secret,
  downSlots: downSlotsOf(tx, service),
  suspectSince: suspectSinceOf(service),
});

/** The service as the engine should see it, with the settings of the version that runs. */
export const rotationView = (pass: View, service: Service): View => {
  const { tx } = pass;
  const slots = new Map<number, ClassifiedSlot>();
  for (const [number, slot] of pass.slots())
    slots.set(number, { ...slot, current: slot.tasks.filter((task) => !needsRestart({ tx, service }, task)) });
  const config = (stableSpecOf(service) ?? service.spec!).update ?? DEFAULT_UPDATE;
  const update = { ...config, failureAction: FailureAction.FAILURE_PAUSE, maxFailureRatio: 0 };
  const spec = { ...service.spec!, task: stableTaskSpec(tx, service) ?? service.spec!.task, update };
  const rotating = { ...service, spec, updateStatus: service.rotation!.status, waitsFor: "" };
  return { ...pass, service: rotating, isRotation: true, slots: () => slots };
};

/** The rotation as it should be now. A node can return with a former value, and an update has failures of its own. */
const presentRotation = ({ tx, ctx, tasks }: Pass, service: Service): Rotation | undefined => {
  const { rotation, updateStatus } = service;
  const due = dueSecretOf(tx, service, tasks());
  if (rotation === undefined || rotation.status!.state === UpdateState.UPDATE_COMPLETED)
    return due === undefined ? rotation : beginRotation(tx, service, due, ctx.now);
  const { state, startedAt } = rotation.status!;
  if ((updateStatus?.completedAt ?? 0) <= startedAt) return rotation;
  // A rollback passes if it fails no more than what it replaces, so it says nothing about a suspect value.
  const isProven = suspectSinceOf(service)
    ? updateStatus!.state === UpdateState.UPDATE_COMPLETED
    : !isPaused(updateStatus!.state);
  if (due === undefined && isProven) return undefined;
  return isInProgress(state)
    ? {
        ...beginRotation(tx, { ...service, rotation: undefined }, rotation.secret, ctx.now),
        suspectSince: rotation.suspectSince,
      }
    : rotation;
};

const statusAfter = ({ status, failure, isObstacle, isDone }: Advance, now: number): Rotation["status"] => {
  if (isDone) return nextStatus(status, UpdateState.UPDATE_COMPLETED, "", now);
  if (failure === undefined) return status;
  return { ...nextStatus(status, UpdateState.UPDATE_PAUSED, failure, now), ...(isObstacle && { resumeMessage: "" }) };
};

/**
 * Writes `service.rotation`, and returns what should be done for it now. It writes no task. An update that proceeds goes first,
 * because its new tasks get the present secrets anyway.
 * @param others the slots that other changes want to stop
 */
export const advanceRotation = (pass: Pass, others: ReadonlySet<ClassifiedSlot>): RotationStep | undefined => {
  const { tx, ctx } = pass;
  const service = tx.get("service", pass.service.id)!;
  if (isProceeding(service)) return undefined;
  const record = (next: Rotation | undefined): undefined => {
    if (!sameData(next, service.rotation)) tx.put("service", { ...service, rotation: next });
  };
  const rotation = presentRotation(pass, service);
  // The write causes another run, which sees the idle slots too.
  if (rotation !== service.rotation) return record(rotation);
  if (rotation === undefined || rotation.status!.state === UpdateState.UPDATE_COMPLETED) return undefined;

  const view = rotationView(pass, service);
  const evicted = new Set([...others].map(({ number }) => view.slots().get(number)!));
  const slots = { ...slotsToAdvance(view, evicted), excused: rotation.downSlots };
  const advance = isPaused(rotation.status!.state) ? resume(view, slots) : proceed(view, slots);
  // Tasks that take a secret over with a signal have yet to be told.
  const isEarly = advance.isDone && dueSecretOf(tx, service, pass.tasks()) !== undefined;
  const mustWait = isEarly || (advance.isDone && showsRotation(service) && awaitsJudgement(tx, service));
  if (!mustWait) record({ ...rotation, status: statusAfter(advance, ctx.now) });
  return { view, batch: advance.batch, evicted };
};
