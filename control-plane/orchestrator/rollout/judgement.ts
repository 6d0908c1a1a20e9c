// The last step of an update, rollback or rotation of a service with routes: the requests of its new tasks must pass. The verdict comes
// from control-plane/controllers/traffic, which may also halt the rollout at any time before (docs/design/traffic.md).

import { rotatedSecretOf } from "#control-plane/scheduler/present-secrets.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { Judgement } from "#proto/gen/traffic.ts";
import { FailureAction, type Service, type Task, UpdateState, type UpdateStatus } from "#proto/gen/types.ts";
import { hasCanary } from "#proto/model/canary.ts";
import { hasCandidate } from "#proto/model/revision.ts";
import { isRouted } from "#proto/model/route.ts";
import { isInProgress, isRollback, shownStatusOf, showsRotation, suspectSinceOf } from "#proto/model/service.ts";
import type { Pass } from "../pass.ts";
import { haltOrRollBack } from "./failure.ts";
import { nextStatus, ROTATED, updateConfigOf } from "./status.ts";

/** Whether the requests of the service's new replicas are being judged. Those of a rotation beside an update are not. */
export const isJudged = (service: Service | undefined): service is Service => {
  const status = service && shownStatusOf(service);
  if (status === undefined || service!.pendingDelete || !isRouted(service) || hasCanary(service)) return false;
  if (!isInProgress(status.state) || !(isRollback(status.state) || hasCandidate(service!) || showsRotation(service!)))
    return false;
  const isTolerant = updateConfigOf(service!).failureAction === FailureAction.FAILURE_CONTINUE;
  return !isTolerant && status.judgement !== Judgement.JUDGEMENT_PASSED;
};

/** Also those from before a pause, and those that have ended. */
export const newTasksOf = (tx: ReadTx, service: Service): Task[] => {
  const tasks = tx.tasksOfService(service.id).filter(({ nodeId }) => nodeId !== "");
  if (!showsRotation(service)) return tasks.filter(({ specVersion }) => specVersion === service.specVersion);
  const isRestarted = ({ spec, createReason }: Task): boolean =>
    createReason?.code === ROTATED.code &&
    rotatedSecretOf(tx, service, spec) === undefined &&
    spec!.container!.secrets.some(({ name, signal }) => name === service.rotation!.secret && signal === "");
  return tasks.filter(isRestarted);
};

const withStatus = (service: Service, status: UpdateStatus): Service =>
  showsRotation(service)
    ? { ...service, rotation: { ...service.rotation!, status } }
    : { ...service, updateStatus: status };

export const setJudgement = (tx: Tx, service: Service, judgement: Judgement): void =>
  tx.put("service", withStatus(service, { ...shownStatusOf(service)!, judgement }));

/** Halts the rollout because of its requests. */
export const failRollout = (pass: Pick<Pass, "tx" | "ctx">, service: Service, figures: string): void => {
  const status = shownStatusOf(service)!;
  const setting = isRollback(status.state) ? "rollback_config" : "update_config";
  const isRotation = showsRotation(service);
  const hint =
    suspectSinceOf(service) && !isRotation
      ? `the rotation of secret ${service.rotation!.secret} has failed too: rotate it again first`
      : `if that is intended, set failure_action: continue in ${setting}`;
  const reason = `${figures} (${hint})`;
  if (!isRotation) return void haltOrRollBack(pass, service, reason);
  const paused = nextStatus(status, UpdateState.UPDATE_PAUSED, reason, pass.ctx.now);
  const suspectSince = suspectSinceOf(service) ?? status.startedAt;
  pass.tx.put("service", { ...service, rotation: { ...service.rotation!, status: paused, suspectSince } });
};

/** For a rollout that could complete now. Returns whether it must wait, and if so asks for the verdict. */
export const awaitsJudgement = (tx: Tx, service: Service): boolean => {
  if (!isJudged(service) || newTasksOf(tx, service).length === 0) return false;
  if (!shownStatusOf(service)!.judgement) setJudgement(tx, service, Judgement.JUDGEMENT_DUE);
  return true;
};
