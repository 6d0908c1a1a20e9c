// Questions about services. The answers are Docker's words.
import type { ServiceView } from "#proto/gen/control.ts";
import {
  type Network,
  RestartCondition,
  type Service,
  ServiceMode,
  type ServiceSpec,
  UpdateState,
  type UpdateStatus,
} from "#proto/gen/types.ts";
import { wordFor } from "./enum-word.ts";

export const SERVICE_MODES: Readonly<Record<string, ServiceMode>> = {
  replicated: ServiceMode.REPLICATED,
  global: ServiceMode.GLOBAL,
  "replicated-job": ServiceMode.REPLICATED_JOB,
  "global-job": ServiceMode.GLOBAL_JOB,
};

/** The service has one task on each suitable node. */
export const isGlobal = (spec: { readonly serviceMode: ServiceMode } | undefined): boolean =>
  spec?.serviceMode === ServiceMode.GLOBAL || spec?.serviceMode === ServiceMode.GLOBAL_JOB;

/** The service's tasks run until they have succeeded. */
export const isJob = (spec: { readonly serviceMode: ServiceMode } | undefined): boolean =>
  spec?.serviceMode === ServiceMode.REPLICATED_JOB || spec?.serviceMode === ServiceMode.GLOBAL_JOB;

export const modeName = (mode: ServiceMode | undefined): string => wordFor(SERVICE_MODES, mode) ?? "replicated";

/** The job has a schedule and waits for its next run. Until then it gets no new tasks. */
export const isBetweenRuns = ({ runs }: Service): boolean =>
  runs !== undefined && (runs.specVersion === 0 || runs.endedAt !== 0);

/** A migration whose present version gets no tasks, and counts as completed. */
export const isSkipped = ({ skippedVersion, specVersion }: Service): boolean => skippedVersion === specVersion;

export type ReplicaCounts = Readonly<Record<"running" | "desired" | "completed" | "total", number>>;

/** `desired`: the tasks that should run now. `total`: those that should run or complete, which are more for a job. */
export const replicaCounts = ({ running, desired, rollout }: ServiceView): ReplicaCounts => ({
  running,
  desired,
  completed: rollout?.completed ?? 0,
  total: rollout?.desired ?? desired,
});

const UPDATE_STATES = {
  updating: UpdateState.UPDATE_UPDATING,
  paused: UpdateState.UPDATE_PAUSED,
  completed: UpdateState.UPDATE_COMPLETED,
  rollback_started: UpdateState.UPDATE_ROLLBACK_STARTED,
  rollback_paused: UpdateState.UPDATE_ROLLBACK_PAUSED,
  rollback_completed: UpdateState.UPDATE_ROLLBACK_COMPLETED,
} as const;

export const isUnfinished = (status: UpdateStatus | undefined): boolean =>
  status !== undefined && (isInProgress(status.state) || isPaused(status.state));

/** Since when new tasks may have a wrong secret: the requests of a rotation have failed, and no later attempt has completed. */
export const suspectSinceOf = ({ rotation }: Service): number | undefined =>
  isUnfinished(rotation?.status) ? rotation!.suspectSince : undefined;

/** The status that users see: that of an unfinished update, or else that of the last rollout, which may be a rotation. */
export const shownStatusOf = ({ updateStatus, rotation }: Service): UpdateStatus | undefined => {
  if (rotation === undefined || isUnfinished(updateStatus)) return updateStatus;
  const isLast = isUnfinished(rotation.status) || rotation.status!.startedAt >= (updateStatus?.startedAt ?? 0);
  return isLast ? rotation.status : updateStatus;
};

/** An update, a rollback or a rotation is in progress. */
export const isRollingOut = ({ updateStatus, rotation }: Service): boolean =>
  [updateStatus, rotation?.status].some((status) => status !== undefined && isInProgress(status.state));

/** One of them is in progress or paused. */
export const hasUnfinishedRollout = (service: Service): boolean => isUnfinished(shownStatusOf(service));

export const showsRotation = (service: Service): boolean =>
  service.rotation !== undefined && shownStatusOf(service) === service.rotation.status;

/** Undefined if the service was never updated. */
export const updateState = (service: Service): keyof typeof UPDATE_STATES | undefined =>
  wordFor(UPDATE_STATES, shownStatusOf(service)?.state);

export const isRollback = (state: UpdateState): boolean => state >= UpdateState.UPDATE_ROLLBACK_STARTED;

export const isPaused = (state: UpdateState): boolean =>
  state === UpdateState.UPDATE_PAUSED || state === UpdateState.UPDATE_ROLLBACK_PAUSED;

export const isInProgress = (state: UpdateState): boolean =>
  state === UpdateState.UPDATE_UPDATING || state === UpdateState.UPDATE_ROLLBACK_STARTED;

/** In `Service.privateNameNetworks`, this stands for the ingress network, whichever id it has. */
export const ANY_INGRESS = "ingress";

/** Whether only the service's own stack finds it by its short name on this network. */
export const hasPrivateName = (service: Service | undefined, network: Network | undefined): boolean =>
  service?.privateNameNetworks.includes(network?.spec?.ingress ? ANY_INGRESS : (network?.id ?? "")) ?? false;

/** Its tasks are not started again after they have succeeded, by a restart or by a schedule. */
export const mayBeMigration = ({ task, schedule }: ServiceSpec): boolean =>
  schedule === undefined &&
  (task?.restart?.condition === RestartCondition.RESTART_NONE ||
    task?.restart?.condition === RestartCondition.RESTART_ON_FAILURE);
