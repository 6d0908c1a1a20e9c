// How a user's change of a service affects an update in progress and the spec that a rollback restores.

import type { CodedText } from "#base/coded-text.ts";
import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { hasRunningTask, isMigration } from "#control-plane/orchestrator/rollout/migrations.ts";
import { beginRotation } from "#control-plane/orchestrator/rollout/rotation.ts";
import { rollbackTarget } from "#control-plane/orchestrator/rollout/stable-revision.ts";
import { updateStateOf } from "#control-plane/orchestrator/rollout/status.ts";
import { isUnpromoted } from "#control-plane/orchestrator/rollout/unpromoted.ts";
import { removedSecretOfService } from "#control-plane/scheduler/present-secrets.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { CanaryStatus } from "#proto/gen/traffic.ts";
import { type Rotation, type Service, type ServiceSpec, UpdateState, UpdateStatus } from "#proto/gen/types.ts";
import { hasCanary, isCanaryDue } from "#proto/model/canary.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { coded } from "#proto/model/reasons.ts";
import { recreateSecretCommand } from "#proto/model/recreate-secret.ts";
import {
  hasCandidate,
  hasUnfinishedUpdate,
  isScaledToZero,
  isUpdateSuspended,
  stableRevisionOf,
} from "#proto/model/revision.ts";
import { isPaused as isPausedState, isUnfinished, showsRotation } from "#proto/model/service.ts";
import { withPolicyOf } from "#specs/policy/labels.ts";

export const isPaused = (service: Service): boolean => isPausedState(updateStateOf(service));

/**
 * The spec that a rollback restores after the service was changed to `next`: the last one that was rolled out
 * completely. While an update is in progress or paused, the current spec was not. So neither resuming the update nor
 * another attempt replaces the version that worked.
 * @param changed whether the change requires new tasks
 */
export const formerSpec = (service: Service, next: ServiceSpec, changed: boolean): ServiceSpec | undefined => {
  const { spec, previousSpec } = service;
  if (sameData(next, spec)) return previousSpec;
  // If the version that worked is not allowed any more, a candidate does not take its place.
  if (previousSpec === undefined) return hasCandidate(service) ? undefined : spec;
  if (!hasCandidate(service)) return spec;
  // A policy that is changed by itself is no part of the update, whose failure must not restore revoked access.
  const isPolicyChange = !changed && !sameData(next.task?.policy, spec?.task?.policy);
  const former = isPolicyChange ? withPolicyOf(previousSpec, next) : previousSpec;
  // Keep the new number of replicas: it depends on the load, not on the version.
  return next.replicas === spec?.replicas ? former : { ...former, replicas: next.replicas };
};

/** Why the service has no previous spec. Jobs have no update status. */
const whyNoneIsLeft = (service: Service): string => {
  const state = updateStateOf(service);
  // After an update, only `endPrivileged` removes the previous spec.
  if (state === UpdateState.UPDATE_COMPLETED || hasUnfinishedUpdate(service))
    return "the cluster does not allow its previous containers any more";
  const isNew = state === UpdateState.UPDATE_STATE_UNSPECIFIED && service.specVersion === 1;
  return isNew ? "the service was never updated" : "the service was already rolled back";
};

/**
 * Returns the previous spec, without retired versions of secrets. Throws TswarmError `conflict` if there is none, or if one
 * of its networks or secrets was removed.
 */
export const specToRestore = (tx: ReadTx, service: Service): ServiceSpec => {
  const refusal = (reason: string | CodedText) =>
    fieldError("conflict", "rollback", reason, "Use `tsctl service update` to change the service");
  // A second rollback must not bring the bad version back: two people may react to the same alert.
  if (service.previousSpec === undefined)
    throw refusal(coded("no_previous_spec", {}, `there is no previous spec: ${whyNoneIsLeft(service)}`));
  // A previous spec does not prevent the removal of its networks.
  const restored = rollbackTarget(tx, service);
  if (restored === undefined) throw refusal("a network of the previous spec was removed");
  const removed = removedSecretOfService(tx, restored, service.spec);
  if (removed !== undefined)
    throw fieldError(
      "conflict",
      "rollback",
      `secret ${removed} of the previous spec was removed`,
      `Create it again with \`${recreateSecretCommand(removed, stackOf(service))}\`, or use \`tsctl service update\``,
    );
  return restored;
};

/** A user may hope to undo a change of a secret. */
export const keptSecretWarnings = (tx: ReadTx, service: Service): string[] => {
  const kept = rollbackTarget(tx, service)?.task?.container?.secrets ?? [];
  const former = service.previousSpec?.task?.container?.secrets ?? [];
  const deployed = kept.filter(({ id }) => !former.some((secret) => secret.id === id)).map(({ name }) => name);
  const isRotated = showsRotation(service) || isUnfinished(service.rotation?.status);
  return [...new Set([...deployed, ...(isRotated ? [service.rotation!.secret] : [])])].map(
    (name) =>
      `the rollback of ${objectName(service)} keeps the present value of secret ${name}. To return to the former one: tsctl secret rotate ${name} FILE`,
  );
};

const scaleWarnings = (tx: ReadTx, service: Service): string[] => {
  const target = rollbackTarget(tx, service);
  if (target === undefined || !isScaledToZero(target) || isScaledToZero(service.spec!)) return [];
  const name = objectName(service);
  return [
    `the rollback returns ${name} to 0 replicas. To start it again: tsctl service scale ${name}=${service.spec!.replicas}`,
  ];
};

/** What a user may not expect of a rollback of this service. */
export const rollbackWarnings = (tx: ReadTx, service: Service): string[] => [
  ...keptSecretWarnings(tx, service),
  ...scaleWarnings(tx, service),
];

/** The status of an update or rollback that starts now. */
export const begin = (state: UpdateState, now: number): UpdateStatus =>
  UpdateStatus.fromPartial({ state, startedAt: now });

type UpdateOptions = {
  /** Whether the change requires new tasks. */
  readonly changed: boolean;
  readonly now: number;
  /** A deployment continues a paused update also if it changes the number of replicas. */
  readonly isDeployment?: boolean;
  readonly restoresRelease?: boolean;
};

/** The status of an update that begins, or begins again. Its candidate takes the place of an earlier one. */
const beginUpdate = (tx: ReadTx, service: Service, options: UpdateOptions): UpdateStatus => {
  const { changed, now } = options;
  const stable = stableRevisionOf(service) ?? {
    specVersion: service.specVersion,
    secretIds: [],
    isMigration: isMigration(tx, service),
    wasRunning: hasRunningTask(tx, service.id),
  };
  const isSameRelease = !options.isDeployment && !changed;
  const restoresRelease = options.restoresRelease || (isSameRelease && service.updateStatus?.restoresRelease);
  return { ...begin(UpdateState.UPDATE_UPDATING, now), stable, ...(restoresRelease && { restoresRelease }) };
};

/** A new canary, if the candidate still awaits its verdict. */
const canaryAfterStop = (service: Service, isSameVersion: boolean): CanaryStatus | undefined => {
  const isUntried = hasCanary(service) || (isCanaryDue(service) && stableRevisionOf(service)!.wasRunning);
  const { canary } = service.updateStatus!;
  return isUntried || (canary && !isSameVersion) ? CanaryStatus.fromPartial({}) : canary;
};

/** The update status after the service was changed to `next`. */
export const statusAfter = (
  tx: ReadTx,
  service: Service,
  next: ServiceSpec,
  options: UpdateOptions,
): UpdateStatus | undefined => {
  const { changed, now, isDeployment, restoresRelease } = options;
  const { spec, updateStatus } = service;
  const state = updateStateOf(service);
  const begun = (): UpdateStatus => beginUpdate(tx, service, options);
  // An update without replicas completes at once. That must not approve a candidate from before the service was stopped.
  const isUndecided = hasCandidate(service) && !restoresRelease;
  const isSameVersion = !changed;
  const hasFailed = isPaused(service) && updateStatus!.resumeMessage === undefined;
  const stops = isScaledToZero(next) && (hasFailed || !isScaledToZero(spec!));
  if (isUndecided && stops && hasFailed && isSameVersion) return updateStatus;
  if (!isSameVersion && !restoresRelease && isUnpromoted(tx, service, next))
    return { ...begun(), canary: CanaryStatus.fromPartial({}), suspended: isScaledToZero(next) || undefined };
  if (isUndecided && (stops || isUpdateSuspended(service)))
    return {
      ...begun(),
      canary: canaryAfterStop(service, isSameVersion),
      suspended: isScaledToZero(next) || undefined,
    };
  if (changed || (restoresRelease && hasCandidate(service))) return begun();
  // By changing the service, the user has accepted the automatic rollback: clear its status.
  if (state === UpdateState.UPDATE_ROLLBACK_COMPLETED) return undefined;
  if (!isPaused(service)) return updateStatus;
  // Scaling does not resume an update, unless the service has no other version to start with.
  const hasOtherVersion = !isScaledToZero(spec!) || stableRevisionOf(service)?.isMigration === false;
  if (next.replicas !== spec!.replicas && !isDeployment && hasOtherVersion) return updateStatus;
  return state === UpdateState.UPDATE_PAUSED ? begun() : begin(UpdateState.UPDATE_ROLLBACK_STARTED, now);
};

/** Repeating a command continues a paused rotation too. Scaling does not, and new tasks get the present secrets anyway. */
export const rotationAfter = (
  tx: ReadTx,
  service: Service,
  next: ServiceSpec,
  options: UpdateOptions,
): Rotation | undefined => {
  const { rotation, spec } = service;
  const isRepeated =
    !options.changed && !options.restoresRelease && (options.isDeployment || next.replicas === spec!.replicas);
  const resumes = rotation !== undefined && isPausedState(rotation.status!.state) && isRepeated;
  return resumes ? beginRotation(tx, service, rotation.secret, options.now) : rotation;
};
