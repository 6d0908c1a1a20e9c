// What counts as a failure of an update, and what follows from one.

import { removedSecretOfService } from "#control-plane/scheduler/present-secrets.ts";
import { FailureAction, RestartCondition, type Service, type Task, TaskState, UpdateState } from "#proto/gen/types.ts";
import { hasCanary } from "#proto/model/canary.ts";
import { dataOfService, isWritable } from "#proto/model/data.ts";
import { hasCandidate } from "#proto/model/revision.ts";
import { isRouted } from "#proto/model/route.ts";
import { isRollback } from "#proto/model/service.ts";
import { createdAt, observed } from "#proto/model/task.ts";
import { failureActionOf } from "#specs/update-policy.ts";
import type { Pass } from "../pass.ts";
import { endedByItself } from "../slot.ts";
import { automaticRollbackOf } from "./kept-restrictions.ts";
import { afterRollback } from "./migrations.ts";
import { isOneShot } from "./one-shot.ts";
import { liftedBy, openingWarnings } from "./openings.ts";
import { routeConflicts, withSharedCertificates } from "./route-conflicts.ts";
import { passwordObstacle } from "./shared-passwords.ts";
import { rollbackTarget } from "./stable-revision.ts";
import { nextStatus, ROTATED, setStatus, updateStateOf } from "./status.ts";

/**
 * The task was created by this update and ended by itself. A completed task failed only if its policy restarts it, or
 * if a rotation has made it, which restarts only servers. The restart of a node says nothing about the new version.
 */
export const hasFailed = (task: Task, startedAt: number): boolean => {
  if (!endedByItself(task) || task.status?.nodeRestarted || createdAt(task) < startedAt) return false;
  if (observed(task) !== TaskState.TASK_COMPLETE || task.createReason?.code === ROTATED.code) return true;
  if (isOneShot(task)) return false;
  const condition = task.spec?.restart?.condition ?? RestartCondition.RESTART_ANY;
  return condition !== RestartCondition.RESTART_NONE && condition !== RestartCondition.RESTART_ON_FAILURE;
};

/**
 * Rolls back to the previous spec if the failure action or a canary says so, its networks exist and its routes are free.
 * Otherwise pauses. Returns the service as written.
 */
export const haltOrRollBack = (pass: Pick<Pass, "tx" | "ctx">, service: Service, reason: string): Service => {
  if (isRollback(updateStateOf(service))) {
    // The message of an automatic rollback says what it has opened or kept.
    const { message } = service.updateStatus!;
    const both = message === "" ? reason : `${reason}; it began because ${message}`;
    return setStatus(pass, service, UpdateState.UPDATE_ROLLBACK_PAUSED, both);
  }
  const pause = (why: string): Service => setStatus(pass, service, UpdateState.UPDATE_PAUSED, why);
  const target = rollbackTarget(pass.tx, service);
  const rollsBack = hasCanary(service) || failureActionOf(service) === FailureAction.FAILURE_ROLLBACK;
  const [data] =
    isRouted(service) && !service.spec!.update?.failureAction ? dataOfService(service).filter(isWritable) : [];
  if (!rollsBack && data !== undefined)
    return pause(`${reason}; no rollback by default: the service has data in ${data.target}`);
  // Without a candidate, the update only replaces tasks that have missed the stable revision.
  if (!rollsBack || !hasCandidate(service) || target === undefined) return pause(reason);
  const { spec: previous, openings, notes } = automaticRollbackOf(pass.tx, { service, former: target });
  const [lifted] = liftedBy(openings);
  if (lifted !== undefined) return pause(`${reason}; no rollback: it would remove ${lifted}`);
  const removed = removedSecretOfService(pass.tx, previous, service.spec);
  if (removed !== undefined) return pause(`${reason}; no rollback: secret ${removed} was removed`);
  const obstacle = passwordObstacle(pass.tx, service, previous);
  if (obstacle !== undefined) return pause(`${reason}; no rollback: ${obstacle.reason}. ${obstacle.remedy}`);
  const own = new Set([service.id]);
  const spec = withSharedCertificates(pass.tx, previous, own);
  const [conflict] = routeConflicts(pass.tx, spec, own);
  if (conflict !== undefined) return pause(`${reason}; no rollback: ${conflict.reason}`);
  const message = [reason, ...openingWarnings("rollback", openings), ...notes].join("; ");
  const updateStatus = nextStatus(undefined, UpdateState.UPDATE_ROLLBACK_STARTED, message, pass.ctx.now);
  const back = { ...service, spec, previousSpec: undefined, specVersion: service.specVersion + 1, updateStatus };
  const written = afterRollback(pass.tx, service, back);
  pass.tx.put("service", written);
  return written;
};
