// Completes update and restart policies for which the user set only some fields. Missing fields can't stay zero,
// because zero has its own meaning: parallelism 0 replaces all tasks at once. The defaults are Docker's (swarmkit
// api/defaults/service.go).
import {
  FailureAction,
  RestartCondition,
  type RestartPolicy,
  ScheduleOverlap,
  type UpdateConfig,
  UpdateOrder,
} from "#proto/gen/types.ts";

/** The number of replicas if none is given. The number of tasks of global services follows from the nodes. */
export const presetReplicas = (mode: string | undefined): number => (mode?.toLowerCase().startsWith("global") ? 0 : 1);

export const FAILURE_ACTIONS: Readonly<Record<string, FailureAction>> = {
  pause: FailureAction.FAILURE_PAUSE,
  continue: FailureAction.FAILURE_CONTINUE,
  rollback: FailureAction.FAILURE_ROLLBACK,
};

/** A failed rollback can't be rolled back. Docker accepts that word too, and pauses. */
export const ROLLBACK_FAILURE_ACTIONS: Readonly<Record<string, FailureAction>> = {
  pause: FailureAction.FAILURE_PAUSE,
  continue: FailureAction.FAILURE_CONTINUE,
};

export const SCHEDULE_OVERLAPS: Readonly<Record<string, ScheduleOverlap>> = {
  skip: ScheduleOverlap.OVERLAP_SKIP,
  replace: ScheduleOverlap.OVERLAP_REPLACE,
};

export const UPDATE_ORDERS: Readonly<Record<string, UpdateOrder>> = {
  "stop-first": UpdateOrder.STOP_FIRST,
  "start-first": UpdateOrder.START_FIRST,
};

export const RESTART_CONDITIONS: Readonly<Record<string, RestartCondition>> = {
  none: RestartCondition.RESTART_NONE,
  "on-failure": RestartCondition.RESTART_ON_FAILURE,
  any: RestartCondition.RESTART_ANY,
};

/** The order and the failure action stay unstated, because they depend on the service: see update-policy.ts. */
export const UPDATE_DEFAULTS: UpdateConfig = {
  parallelism: 1,
  delayMs: 0,
  failureAction: FailureAction.FAILURE_ACTION_UNSPECIFIED,
  monitorMs: 5_000,
  maxFailureRatio: 0,
  order: UpdateOrder.UPDATE_ORDER_UNSPECIFIED,
};

export const RESTART_DEFAULTS: RestartPolicy = {
  condition: RestartCondition.RESTART_ANY,
  delayMs: 5_000,
  maxAttempts: 0,
  windowMs: 0,
};

/** The restart policies of standalone containers, as in Docker. */
export const CONTAINER_RESTARTS: Readonly<Record<string, RestartCondition>> = {
  no: RestartCondition.RESTART_NONE,
  "on-failure": RestartCondition.RESTART_ON_FAILURE,
  always: RestartCondition.RESTART_ANY,
  "unless-stopped": RestartCondition.RESTART_UNLESS_STOPPED,
};

/** The restart policy of a standalone container. Its delays grow from 100 ms, and by default it is not restarted. */
export const containerRestart = (given: RestartPolicy | undefined): RestartPolicy => ({
  condition: given?.condition || RestartCondition.RESTART_NONE,
  delayMs: 0,
  maxAttempts: given?.maxAttempts ?? 0,
  windowMs: 0,
});

export const restartPolicy = (part: Partial<RestartPolicy>): RestartPolicy => ({ ...RESTART_DEFAULTS, ...part });
