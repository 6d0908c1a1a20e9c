// A service can become stable with another spec than the one that a command has asked for.

import type { SpecChange, StackAction } from "#proto/gen/control.ts";
import type { Service, ServiceSpec } from "#proto/gen/types.ts";
import { isAutoscaled } from "#proto/model/autoscale.ts";
import { hasCandidate, isScaledToZero, stableSpecOf } from "#proto/model/revision.ts";
import { serviceChanges, subjectsOf, withoutSecretVersions } from "#specs/spec-changes.ts";

/** What a command has asked of a service. */
export type Asked = {
  /** The service as the command has left it. */
  readonly service: Service;
  /** What the command has changed. Later changes of other settings leave that true. */
  readonly changes: readonly SpecChange[];
  /** It has asked for the tasks of exactly this spec, as a deployment does. */
  readonly isWhole: boolean;
  /** Its change needs new tasks. */
  readonly replacesTasks?: boolean;
  /** Another change has replaced its tasks before the command could read the service. */
  readonly wasMissed?: boolean;
  /** It has asked only for a number of replicas, so it does not wait for the verdict on a canary. */
  readonly isScaling?: boolean;
};

export const hasAsked = ({ isWhole, changes }: Asked): boolean => isWhole || changes.length > 0;

/** A rotation of a secret undoes nothing that was asked of a service. */
export const changesBetween = (before: ServiceSpec, after: ServiceSpec): SpecChange[] =>
  serviceChanges((id) => id, withoutSecretVersions(before), withoutSecretVersions(after));

export const askedWhole = (service: Service): Asked => ({ service, changes: [], isWhole: true });

/** @param read the service, soon after the deployment */
export const askedBy = ({ changes, specVersion }: StackAction, read: Service): Asked => ({
  service: { ...read, specVersion: specVersion ?? read.specVersion },
  changes,
  isWhole: true,
  wasMissed: specVersion !== undefined && specVersion !== read.specVersion,
});

/** A later change replaces what an earlier one has set, or brings back what it has removed. */
const undoes = (later: SpecChange, own: SpecChange): boolean =>
  later.field === own.field && subjectsOf(later).some((subject) => subjectsOf(own).includes(subject));

const secretIds = (spec: ServiceSpec | undefined): string[] => spec?.task?.container?.secrets.map(({ id }) => id) ?? [];

/** A rollback has given it a version that the command has replaced. */
const hasFormerSecret = (asked: Service, now: Service): boolean =>
  secretIds(stableSpecOf(asked)).some((id) => !secretIds(asked.spec).includes(id) && secretIds(now.spec).includes(id));

/** Without replicas a rollout looks complete. If another command has removed them meanwhile, the new version has never taken over. */
export const wasStoppedEarly = (
  { service, isWhole, replacesTasks = isWhole }: Asked,
  now: Service,
  desired: number | undefined,
): boolean =>
  desired === 0 && replacesTasks && hasCandidate(service) && !isScaledToZero(service.spec!) && hasCandidate(now);

/** The settings in which the service no longer is as asked. */
export const overtakenIn = ({ service, changes, isWhole, wasMissed }: Asked, now: Service): string[] => {
  if (wasMissed) return ["its tasks"];
  // Of an autoscaled service, only a command that changes nothing else asks for a certain number of replicas.
  const isCountFree = isAutoscaled(service.spec) && isAutoscaled(now.spec) && (isWhole || changes.length > 1);
  const later = changesBetween(
    service.spec!,
    isCountFree ? { ...now.spec!, replicas: service.spec!.replicas } : now.spec!,
  );
  const hasOtherTasks = isWhole && now.specVersion !== service.specVersion;
  const fields = later
    .filter((one) => hasOtherTasks || changes.some((own) => undoes(one, own)))
    .map(({ field }) => field);
  if ((now.spec!.task?.forceUpdate ?? 0) < (service.spec!.task?.forceUpdate ?? 0)) fields.push("--force");
  if (isWhole && hasFormerSecret(service, now)) fields.push("secrets");
  return [...new Set(fields)];
};
