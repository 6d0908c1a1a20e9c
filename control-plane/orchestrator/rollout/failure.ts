// What counts as a failure of an update, and what follows from one.

import { sameData } from "#base/same-data.ts";
import { removedSecretOfService } from "#control-plane/scheduler/present-secrets.ts";
import {
  FailureAction,
  RestartCondition,
  type Service,
  type ServiceSpec,
  type Task,
  TaskState,
  UpdateState,
} from "#proto/gen/types.ts";
import { hasCanary } from "#proto/model/canary.ts";
import { dataOfService, isWritable, writtenByService } from "#proto/model/data.ts";
import { objectName } from "#proto/model/object-names.ts";
import { hasCandidate } from "#proto/model/revision.ts";
import { isRouted } from "#proto/model/route.ts";
import { isRollback } from "#proto/model/service.ts";
import { createdAt, observed } from "#proto/model/task.ts";
import { failureActionOf } from "#specs/update-policy.ts";
import type { Pass } from "../pass.ts";
import { endedByItself } from "../slot.ts";
import { afterRollback } from "./migrations.ts";
import { isOneShot } from "./one-shot.ts";
import { openingWarnings, protectionOf, serviceOpenings } from "./openings.ts";
import { routeConflicts, withSharedCertificates } from "./route-conflicts.ts";
import { partnersOf } from "./shared-changes.ts";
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

/** The service as it begins its rollback, or why it can't. */
const rolledBack = ({ tx, ctx }: Pick<Pass, "tx" | "ctx">, service: Service, reason: string): Service | string => {
  const previous = rollbackTarget(tx, service);
  if (previous === undefined) return "a former network was removed";
  const removed = removedSecretOfService(tx, previous, service.spec);
  if (removed !== undefined) return `secret ${removed} was removed`;
  const own = new Set([service.id]);
  const spec = withSharedCertificates(tx, previous, own);
  const [conflict] = routeConflicts(tx, spec, own);
  if (conflict !== undefined) return conflict.reason;
  const openings = serviceOpenings(protectionOf(tx, service.spec!), protectionOf(tx, spec));
  const message = [reason, ...openingWarnings("rollback", openings)].join("; ");
  const updateStatus = nextStatus(undefined, UpdateState.UPDATE_ROLLBACK_STARTED, message, ctx.now);
  const back = { ...service, spec, previousSpec: undefined, specVersion: service.specVersion + 1, updateStatus };
  return afterRollback(tx, service, back);
};

/** Like `rolledBack`, for a service that has not failed. Its former program may not understand what the present one has written. */
const rolledBackWith = (pass: Pick<Pass, "tx" | "ctx">, failed: Service, partner: Service): Service | string => {
  const programOf = ({ task }: ServiceSpec): unknown => [task!.container!.imageDigest, task!.container!.mounts];
  if (partner.spec!.update?.failureAction === FailureAction.FAILURE_PAUSE) return "its failure action is pause";
  if (writtenByService(partner).length > 0 && !sameData(programOf(partner.spec!), programOf(partner.previousSpec!)))
    return "it has data, and another image or mount";
  return rolledBack(pass, partner, `the update of ${objectName(failed)}, which has changed the same value, has failed`);
};

/**
 * Rolls back to the previous spec if the failure action or a canary says so, its networks exist and its routes are free.
 * Services that have got the same new value return with it. Otherwise pauses. Returns the service as written.
 */
export const haltOrRollBack = (pass: Pick<Pass, "tx" | "ctx">, service: Service, reason: string): Service => {
  if (isRollback(updateStateOf(service))) {
    // The message of an automatic rollback says what it has opened.
    const { message } = service.updateStatus!;
    const both = message === "" ? reason : `${reason}; it began because ${message}`;
    return setStatus(pass, service, UpdateState.UPDATE_ROLLBACK_PAUSED, both);
  }
  const pause = (why: string): Service => setStatus(pass, service, UpdateState.UPDATE_PAUSED, why);
  const rollsBack = hasCanary(service) || failureActionOf(service) === FailureAction.FAILURE_ROLLBACK;
  const [data] =
    isRouted(service) && !service.spec!.update?.failureAction ? dataOfService(service).filter(isWritable) : [];
  if (!rollsBack && data !== undefined)
    return pause(`${reason}; no rollback by default: the service has data in ${data.target}`);
  // Without a candidate, the update only replaces tasks that have missed the stable revision.
  if (!rollsBack || !hasCandidate(service) || rollbackTarget(pass.tx, service) === undefined) return pause(reason);
  const written = rolledBack(pass, service, reason);
  if (typeof written === "string") return pause(`${reason}; no rollback: ${written}`);
  const all = [written];
  for (const partner of partnersOf(pass.tx, service)) {
    const back = rolledBackWith(pass, service, partner);
    if (typeof back === "string")
      return pause(
        `${reason}; no rollback: ${objectName(partner)} has got the same new value, and can't return: ${back}`,
      );
    all.push(back);
  }
  for (const each of all) pass.tx.put("service", each);
  return written;
};
