// The result of a release follows from the rollouts of its services, by the same rules as the exit code of its deployment.

import { sameData } from "#base/same-data.ts";
import { rolloutOf } from "#control-plane/orchestrator/rollout/progress.ts";
import { updateStateOf } from "#control-plane/orchestrator/rollout/status.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { RolloutPhase } from "#proto/gen/control.ts";
import { type Release, type ReleasedService, type Service, type ServiceSpec, UpdateState } from "#proto/gen/types.ts";
import type { ReleaseStatus } from "#proto/model/release.ts";
import { hasCandidate, stableRevisionOf, stableSpecOf } from "#proto/model/revision.ts";
import { secretVersionsOf } from "#proto/model/secret-versions.ts";
import { isInProgress, isRollback, showsRotation } from "#proto/model/service.ts";
import { splitSecrets } from "#proto/model/split-secrets.ts";
import { withoutSecretVersions } from "#specs/spec-changes.ts";
import { portableSpec } from "./content.ts";

/** `againInMs`: the status may change after this time, although the state does not. */
type Result = { readonly status: ReleaseStatus; readonly againInMs?: number };

const FAILED_PHASES: readonly RolloutPhase[] = [
  RolloutPhase.ROLLOUT_PAUSED,
  RolloutPhase.ROLLOUT_FAILED,
  RolloutPhase.ROLLOUT_BLOCKED,
];

/** A new service whose task has been restarted this often counts as failed, until it is stable after all. */
const CRASH_LOOP = 3;

/** The worst result of a service is that of the release. */
const WORST_FIRST: readonly ReleaseStatus[] = ["rolled back", "failed", "superseded", "deploying"];

/** Neither a rotation nor `--force` makes another release. */
const hasSameTasks = (tx: ReadTx, { revisionId }: ReleasedService, present: ServiceSpec): boolean => {
  const taskOf = (spec: ServiceSpec | undefined): unknown => spec && withoutSecretVersions(spec).task;
  return sameData(taskOf(tx.get("revision", revisionId)?.spec), taskOf(portableSpec(tx, present)));
};

/** The services of a release that have got other tasks since, without a deployment. */
export const changedSince = (tx: ReadTx, { services }: Release): Service[] =>
  services.flatMap((released) => {
    const service = tx.get("service", released.serviceId);
    const isSame =
      !service || service.specVersion === released.specVersion || hasSameTasks(tx, released, service.spec!);
    return isSame ? [] : service;
  });

/** Whether its rollout has completed before the present one began. */
const hasBecomeStable = (tx: ReadTx, released: ReleasedService, service: Service): boolean => {
  const version = stableRevisionOf(service)?.specVersion ?? 0;
  // The first version of a service is stable without a rollout.
  if (version <= 1 || version < released.specVersion) return false;
  const spec = stableSpecOf(service);
  return version === released.specVersion || (spec !== undefined && hasSameTasks(tx, released, spec));
};

const resultOfService = (tx: ReadTx, released: ReleasedService, now: number): Result => {
  const service = tx.get("service", released.serviceId);
  if (service === undefined || service.pendingDelete) return { status: "superseded" };
  if (service.runs !== undefined) return { status: "succeeded" };
  if (service.specVersion !== released.specVersion) {
    if (isRollback(updateStateOf(service))) return { status: "rolled back" };
    if (hasBecomeStable(tx, released, service)) return { status: "succeeded" };
    if (!hasSameTasks(tx, released, service.spec!)) return { status: "superseded" };
  }
  if (showsRotation(service) && updateStateOf(service) === UpdateState.UPDATE_COMPLETED) return { status: "succeeded" };
  if (isInProgress(updateStateOf(service)) && !service.blocked) return { status: "deploying" };
  const { phase, stableInMs, restarts } = rolloutOf({ tx, service }, tx.tasksOfService(service.id), now);
  if (FAILED_PHASES.includes(phase) || hasCandidate(service) || restarts >= CRASH_LOOP) return { status: "failed" };
  if (phase === RolloutPhase.ROLLOUT_WORKING) return { status: "deploying" };
  return stableInMs > 0 ? { status: "deploying", againInMs: stableInMs } : { status: "succeeded" };
};

/** A rollback brings no secret back that a service has left behind, so its services may refuse each other. */
const hasSplitSecret = (tx: ReadTx, released: readonly ReleasedService[]): boolean => {
  const services = released.flatMap(({ serviceId }) => tx.get("service", serviceId) ?? []);
  const users = services.map((service) => ({ name: service.id, secretVersions: secretVersionsOf(service) }));
  return splitSecrets(users).length > 0;
};

/** Whether the status of a stack's latest release can still change. A paused update may be continued. */
export const isOpen = ({ status }: Release): boolean => status === "deploying" || status === "failed";

/** @param release the latest one of its stack */
export const resultOf = (tx: ReadTx, release: Release, now: number): Result => {
  const known = release.status as ReleaseStatus;
  if (!isOpen(release)) return { status: known };
  const deployed = release.services.filter(({ isDeployed }) => isDeployed);
  const results = deployed.map((one) => resultOfService(tx, one, now));
  const status = WORST_FIRST.find((worst) => results.some((result) => result.status === worst)) ?? "succeeded";
  if (status === "succeeded" && release.rollbackTo !== 0 && hasSplitSecret(tx, deployed)) return { status: "failed" };
  const againInMs = results.reduce((latest, result) => Math.max(latest, result.againInMs ?? 0), 0);
  // A crash loop would otherwise change the status with each restart.
  const staysFailed = known === "failed" && (status === "superseded" || (status === "deploying" && againInMs > 0));
  return { status: staysFailed ? known : status, againInMs };
};
