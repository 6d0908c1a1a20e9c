// Begins, halts and completes updates and rollbacks.

import { sameData } from "#base/same-data.ts";
import { type Service, StableRevision, UpdateState } from "#proto/gen/types.ts";
import { hasCanary } from "#proto/model/canary.ts";
import { isUpdateSuspended } from "#proto/model/revision.ts";
import { isInProgress, isJob, isPaused, isRollback } from "#proto/model/service.ts";
import type { ClassifiedSlot } from "../classify.ts";
import type { Pass } from "../pass.ts";
import { type Advance, proceed, resume, slotsToAdvance } from "./advance.ts";
import { type Batch, EMPTY_BATCH } from "./batch.ts";
import { checkDeadline } from "./deadline.ts";
import { haltOrRollBack } from "./failure.ts";
import { awaitsJudgement } from "./judgement.ts";
import { amendStatus, setStatus, updateStateOf } from "./status.ts";
import { withApproved } from "./unpromoted.ts";

const mustWait = (service: Service): boolean => service.waitsFor !== "" || hasCanary(service);

/** An update or rollback is replacing tasks, or tries to. */
export const isProceeding = (service: Service): boolean =>
  isInProgress(updateStateOf(service)) && !mustWait(service) && !isUpdateSuspended(service);

/** Returns the service with an update in progress. Only a user's update clears the status of a rollback. */
const begin = (pass: Pass): Service => {
  const { service } = pass;
  const state = updateStateOf(service);
  if (isInProgress(state)) return service;
  // A node has returned with an outdated task.
  if (state === UpdateState.UPDATE_ROLLBACK_COMPLETED)
    return setStatus(pass, service, UpdateState.UPDATE_ROLLBACK_STARTED, service.updateStatus!.message);
  const begun = setStatus(pass, service, UpdateState.UPDATE_UPDATING, "");
  const isProven = state === UpdateState.UPDATE_COMPLETED;
  const stable = StableRevision.fromPartial({ specVersion: service.specVersion - (isProven ? 0 : 1) });
  return amendStatus(pass.tx, begun, { stable });
};

/** Writes what the engine has found. Users can see the reason of a completed rollback in its message. */
const record = (pass: Pass, before: Service, { status, batch, failure, isObstacle, isDone }: Advance): Batch => {
  const service = sameData(status, before.updateStatus) ? before : amendStatus(pass.tx, before, status);
  const isBack = isRollback(status.state);
  const completed = isBack ? UpdateState.UPDATE_ROLLBACK_COMPLETED : UpdateState.UPDATE_COMPLETED;
  if (isDone && !awaitsJudgement(pass.tx, service))
    setStatus(pass, withApproved(pass.tx, service), completed, status.message);
  const halted = failure === undefined ? undefined : haltOrRollBack(pass, service, failure);
  if (halted !== undefined && isObstacle && isPaused(updateStateOf(halted)))
    amendStatus(pass.tx, halted, { resumeMessage: isBack ? status.message : "" });
  return batch;
};

/**
 * Writes the status of the service's update, and returns the slots that should be updated now. It writes no task.
 * @param evicted the slots that other changes want to stop
 */
export const advanceUpdate = (pass: Pass, evicted: ReadonlySet<ClassifiedSlot>): Batch => {
  const { service } = pass;
  if (isJob(service.spec) || isUpdateSuspended(service)) return EMPTY_BATCH;
  const slots = slotsToAdvance(pass, evicted);
  const state = updateStateOf(service);
  if (mustWait(service)) {
    if (!isInProgress(state)) return EMPTY_BATCH;
    return record(pass, service, { ...checkDeadline(pass, service.updateStatus!, slots.replicas), batch: EMPTY_BATCH });
  }
  if (isPaused(state)) return record(pass, service, resume(pass, slots));
  if (!isInProgress(state) && slots.outdated.length === 0) return EMPTY_BATCH;
  const begun = begin(pass);
  return record(pass, begun, proceed({ ...pass, service: begun }, slots));
};
