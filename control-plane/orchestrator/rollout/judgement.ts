// The last step of an update or rollback of a service with routes: the requests of its new tasks must pass. The verdict comes
// from control-plane/controllers/traffic, which may also halt the rollout at any time before (docs/design/traffic.md).

import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { Judgement } from "#proto/gen/traffic.ts";
import { FailureAction, type Service, type Task } from "#proto/gen/types.ts";
import { hasCanary } from "#proto/model/canary.ts";
import { hasCandidate } from "#proto/model/revision.ts";
import { isRouted } from "#proto/model/route.ts";
import { isInProgress, isRollback } from "#proto/model/service.ts";
import { amendStatus, updateConfigOf, updateStateOf } from "./status.ts";

/** Whether the requests of the service's new replicas are being judged. */
export const isJudged = (service: Service | undefined): service is Service => {
  if (service === undefined || service.pendingDelete || !isRouted(service)) return false;
  const state = updateStateOf(service);
  if (!isInProgress(state) || !(isRollback(state) || hasCandidate(service)) || hasCanary(service)) return false;
  const isTolerant = updateConfigOf(service).failureAction === FailureAction.FAILURE_CONTINUE;
  return !isTolerant && service.updateStatus!.judgement !== Judgement.JUDGEMENT_PASSED;
};

/** Also those from before a pause, and those that have ended. */
export const newTasksOf = (tx: Pick<ReadTx, "tasksOfService">, { id, specVersion }: Service): Task[] =>
  tx.tasksOfService(id).filter((task) => task.specVersion === specVersion && task.nodeId !== "");

/** For a rollout that could complete now. Returns whether it must wait, and if so asks for the verdict. */
export const awaitsJudgement = (tx: Tx, service: Service): boolean => {
  if (!isJudged(service) || newTasksOf(tx, service).length === 0) return false;
  if (!service.updateStatus!.judgement) amendStatus(tx, service, { judgement: Judgement.JUDGEMENT_DUE });
  return true;
};
