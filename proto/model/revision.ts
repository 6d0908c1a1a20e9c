// A service has a stable revision, and at most one candidate (docs/design/releases.md). While there is a candidate, it is `spec`.

import { type Service, type ServiceSpec, type StableRevision, UpdateState } from "#proto/gen/types.ts";
import { isGlobal } from "./service.ts";

/** An update is in progress or paused. Rollbacks don't count. */
export const hasUnfinishedUpdate = ({ updateStatus }: Service): boolean =>
  updateStatus?.state === UpdateState.UPDATE_UPDATING || updateStatus?.state === UpdateState.UPDATE_PAUSED;

/** Undefined if the service has no candidate, so that `spec` is its stable revision. */
export const stableRevisionOf = (service: Service): StableRevision | undefined => {
  if (!hasUnfinishedUpdate(service)) return undefined;
  const { stable } = service.updateStatus!;
  return stable?.specVersion === service.specVersion ? undefined : stable;
};

export const hasCandidate = (service: Service): boolean => stableRevisionOf(service) !== undefined;

export const isScaledToZero = (spec: ServiceSpec): boolean => spec.replicas === 0 && !isGlobal(spec);

/** Without replicas, nothing can show whether the candidate works. */
export const isUpdateSuspended = ({ spec, updateStatus }: Service): boolean =>
  updateStatus?.suspended === true && isScaledToZero(spec!);

/** The spec with other versions of its secrets. A secret keeps its version if `idOf` returns none. */
export const withSecretIds = (spec: ServiceSpec, idOf: (name: string) => string | undefined): ServiceSpec => {
  const container = spec.task?.container;
  if (!container?.secrets.length) return spec;
  const secrets = container.secrets.map((secret) => ({ ...secret, id: idOf(secret.name) ?? secret.id }));
  return { ...spec, task: { ...spec.task!, container: { ...container, secrets } } };
};

/** The spec of the stable revision. Undefined if it was dropped, because it needs rights that the service has lost. */
export const stableSpecOf = (service: Service): ServiceSpec | undefined =>
  hasCandidate(service) ? service.previousSpec : service.spec;

/** All specs that tasks of the service may still get. */
export const specsOf = ({ spec, previousSpec }: Service): ServiceSpec[] =>
  [spec, previousSpec].filter((each) => each !== undefined);
