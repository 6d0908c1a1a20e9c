// How a user's change of a service affects an update in progress and the spec that a rollback restores.

import type { CodedText } from "#base/coded-text.ts";
import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { previousOnPresentNetworks } from "#control-plane/orchestrator/rollout/present-networks.ts";
import { removedSecretOfService, withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Service, type ServiceSpec, UpdateState, UpdateStatus } from "#proto/gen/types.ts";
import { coded } from "#proto/model/reasons.ts";
import { isPaused as isPausedState } from "#proto/model/service.ts";
import { withPolicyOf } from "#specs/policy/labels.ts";
import { withoutSecretVersions } from "#specs/spec-changes.ts";

const UNFINISHED: readonly UpdateState[] = [UpdateState.UPDATE_UPDATING, UpdateState.UPDATE_PAUSED];

const stateOf = ({ updateStatus }: Service): UpdateState => updateStatus?.state ?? UpdateState.UPDATE_STATE_UNSPECIFIED;

/** The current spec is a release that was not rolled out completely. */
const isUnproven = (service: Service): boolean => UNFINISHED.includes(stateOf(service)) && !service.rotated;

const isRotation = ({ spec }: Service, next: ServiceSpec): boolean =>
  !sameData(next, spec) && sameData(withoutSecretVersions(next), withoutSecretVersions(spec!));

/** `Service.rotated` after the service was changed to `next`. `changed` as in `formerSpec`. */
export const isRotatedAfter = (service: Service, next: ServiceSpec, changed: boolean): boolean => {
  if (isRotation(service, next)) return !isUnproven(service);
  const goesOn = sameData(next, service.spec) || (!changed && UNFINISHED.includes(stateOf(service)));
  return goesOn && service.rotated === true;
};

export const isPaused = (service: Service): boolean => isPausedState(stateOf(service));

/**
 * The spec that a rollback restores after the service was changed to `next`: the last one that was rolled out
 * completely. While an update is in progress or paused, the current spec was not. So neither resuming the update nor
 * another attempt replaces the version that worked. The rotation of a secret is no release.
 * @param changed whether the change requires new tasks
 */
export const formerSpec = (service: Service, next: ServiceSpec, changed: boolean): ServiceSpec | undefined => {
  const { spec, previousSpec } = service;
  if (sameData(next, spec)) return previousSpec;
  if (isRotation(service, next)) return previousSpec ?? spec;
  if (!isUnproven(service) || previousSpec === undefined) return spec;
  // A policy that is changed by itself is no part of the update, whose failure must not restore revoked access.
  const isPolicyChange = !changed && !sameData(next.task?.policy, spec?.task?.policy);
  const former = isPolicyChange ? withPolicyOf(previousSpec, next) : previousSpec;
  // Keep the new number of replicas: it depends on the load, not on the version.
  return next.replicas === spec?.replicas ? former : { ...former, replicas: next.replicas };
};

/** Why the service has no previous spec. Jobs have no update status. */
const whyNoneIsLeft = (service: Service): string => {
  const state = stateOf(service);
  // After an update, only `endPrivileged` removes the previous spec.
  if (state === UpdateState.UPDATE_COMPLETED || UNFINISHED.includes(state))
    return "the cluster does not allow its previous containers any more";
  const isNew = state === UpdateState.UPDATE_STATE_UNSPECIFIED && service.specVersion === 1;
  return isNew ? "the service was never updated" : "the service was already rolled back";
};

/**
 * Returns the previous spec, with the present versions of its secrets. Throws TswarmError `conflict` if there is none, if one
 * of its networks or secrets was removed, or if a canary has failed with one of these secrets.
 */
export const specToRestore = (tx: ReadTx, service: Service): ServiceSpec => {
  const refusal = (reason: string | CodedText) =>
    fieldError("conflict", "rollback", reason, "Use `tsctl service update` to change the service");
  // A second rollback must not bring the bad version back: two people may react to the same alert.
  if (service.previousSpec === undefined)
    throw refusal(coded("no_previous_spec", {}, `there is no previous spec: ${whyNoneIsLeft(service)}`));
  // A previous spec does not prevent the removal of its networks.
  const restored = previousOnPresentNetworks(tx, service);
  if (restored === undefined) throw refusal("a network of the previous spec was removed");
  const removed = removedSecretOfService(tx, restored, service.spec);
  if (removed !== undefined)
    throw fieldError(
      "conflict",
      "rollback",
      `secret ${removed} of the previous spec was removed`,
      `Create it again with \`tsctl secret create ${removed} FILE\`, or use \`tsctl service update\``,
    );
  const suspect = service.updateStatus?.suspectSecret;
  if (suspect)
    throw fieldError(
      "conflict",
      "rollback",
      `it would give all replicas the new version of secret ${suspect}, with which the update has failed`,
      "They still run the former release. Deploy a release again, with a correct secret",
    );
  return { ...restored, task: withPresentSecrets(tx, restored.task) };
};

/** The status of an update or rollback that starts now. */
export const begin = (state: UpdateState, now: number): UpdateStatus =>
  UpdateStatus.fromPartial({ state, startedAt: now });

/**
 * The update status after the service was changed to `next`.
 * @param changed whether the change requires new tasks
 */
export const statusAfter = (
  service: Service,
  next: ServiceSpec,
  { changed, now }: { readonly changed: boolean; readonly now: number },
): UpdateStatus | undefined => {
  const canary = service.updateStatus?.canary;
  if (changed && canary?.promotedAt && isRotation(service, next))
    return { ...begin(UpdateState.UPDATE_UPDATING, now), canary };
  if (changed) return begin(UpdateState.UPDATE_UPDATING, now);
  // By changing the service, the user has accepted the automatic rollback: clear its status.
  if (stateOf(service) === UpdateState.UPDATE_ROLLBACK_COMPLETED) return undefined;
  // Scaling a service does not resume an update that was paused because its tasks fail, unless it has no former task left.
  if (next.replicas !== service.spec?.replicas && service.spec?.replicas !== 0) return service.updateStatus;
  switch (stateOf(service)) {
    case UpdateState.UPDATE_PAUSED:
      return begin(UpdateState.UPDATE_UPDATING, now);
    case UpdateState.UPDATE_ROLLBACK_PAUSED:
      return begin(UpdateState.UPDATE_ROLLBACK_STARTED, now);
    default:
      return service.updateStatus;
  }
};
