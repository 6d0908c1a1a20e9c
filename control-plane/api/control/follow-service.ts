// Streams the progress of a service's rollout to clients that wait for it.

import { createOutbox } from "#base/flow-control/outbox.ts";
import { needsPatience } from "#control-plane/orchestrator/needs-patience.ts";
import { versionOfNew } from "#control-plane/orchestrator/reasons/scale.ts";
import { awaitedBy, isFailedMigration } from "#control-plane/orchestrator/rollout/dependencies.ts";
import { rolloutOf, rotationRolloutOf } from "#control-plane/orchestrator/rollout/progress.ts";
import { isUpdating } from "#control-plane/orchestrator/rollout/status.ts";
import type { ReadTx, State } from "#control-plane/state/types.ts";
import { type FollowServiceRequest, RolloutPhase, ServiceRollout } from "#proto/gen/control.ts";
import { type Service, type Task, TaskState } from "#proto/gen/types.ts";
import { isGone, isLost, isSilent } from "#proto/model/node.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isScaledToZero } from "#proto/model/revision.ts";
import { isGlobal, isPaused, shownStatusOf } from "#proto/model/service.ts";
import { isLeaving } from "#proto/model/task.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

const withFailedMigration = (rollout: ServiceRollout, name: string): ServiceRollout => {
  const error = `migration ${name} has failed, and may be tried again. See: tsctl service logs ${name}`;
  return { ...rollout, reasons: [...rollout.reasons, { error, slots: rollout.desired }] };
};

/** The rollout, without an obstacle of its update that the client accepts. */
const rolloutFor = (
  tx: ReadTx,
  service: Service,
  { acceptedPause, acceptsFailedWait }: FollowServiceRequest,
  now: number,
): ServiceRollout => {
  const tasks = tx.tasksOfService(service.id);
  const status = shownStatusOf(service);
  const paused = status !== undefined && isPaused(status.state);
  const isAccepted = !paused || acceptedPause === service.specVersion;
  const failed = service.blocked ? undefined : awaitedBy(tx, service).find((each) => isFailedMigration(tx, each));
  const getsReplicas = (): boolean =>
    isScaledToZero(service.spec!) || versionOfNew({ tx, service, tasks: () => tasks }) !== undefined;
  if (!(acceptsFailedWait && (service.blocked || failed) && getsReplicas())) {
    const rollout = rolloutOf({ tx, service }, tasks, now, paused && isAccepted);
    return failed === undefined ? rollout : withFailedMigration(rollout, objectName(failed.service));
  }
  const unhindered = { ...service, waitsFor: "", blocked: false };
  return { ...rolloutOf({ tx, service: unhindered }, tasks, now, isAccepted), acceptedWait: service.waitsFor };
};

/**
 * Yields the current rollout, and again after each change, until the service is removed. Changes are combined if the
 * client reads slowly.
 * @param now the leader's clock, in ms since the epoch
 */
export async function* followService(
  state: ReadTx & Pick<State, "watch">,
  request: FollowServiceRequest,
  { signal }: Pick<RpcContext, "signal">,
  now: () => number,
): AsyncGenerator<ServiceRollout> {
  const { id } = request;
  const outbox = createOutbox<ServiceRollout>();
  /** The ids of the services on which the last rollout depends. */
  let watched = [id];
  const currentRollout = (): ServiceRollout => {
    const service = state.get("service", id);
    if (service === undefined) return ServiceRollout.fromPartial({ phase: RolloutPhase.ROLLOUT_REMOVED });
    const tasks = state.tasksOfService(id);
    watched = [id, ...awaitedBy(state, service).map((each) => each.service.id)];
    const rollout = rolloutFor(state, service, request, now());
    const stopping = tasks.filter((task) => isLeaving(task) && !isGone(state.get("node", task.nodeId)));
    // Users scale a database down in order to copy its files.
    const isAwaited = (task: Task): boolean =>
      task.desiredState === TaskState.TASK_REMOVE && needsPatience(state, task);
    const awaitsRemoval = stopping.some(isAwaited) || undefined;
    const isEarly = rollout.phase === RolloutPhase.ROLLOUT_ARRIVED && awaitsRemoval;
    const phase = isEarly ? RolloutPhase.ROLLOUT_WORKING : rollout.phase;
    const isBeside = service.rotation !== undefined && (isUpdating(service) || service.waitsFor !== "");
    const rotation = isBeside ? rotationRolloutOf({ tx: state, service }, tasks, now()) : undefined;
    return { ...rollout, rotation, phase, stopping: stopping.length, awaitsRemoval };
  };
  const stop = state.watch(({ events, restored }) => {
    const concerned = events.some(
      ({ table, object, previous }) =>
        (table === "service" && watched.includes(object.id)) ||
        (table === "task" && watched.includes(object.serviceId)) ||
        // The number of tasks depends on the nodes, and so does whether a task counts as running.
        (table === "node" && (isLost(object) || isSilent(previous) || isGlobal(state.get("service", id)?.spec))),
    );
    if (restored || concerned) outbox.put("rollout", currentRollout);
  });
  outbox.put("rollout", currentRollout);
  if (signal.aborted) outbox.end();
  signal.addEventListener("abort", () => outbox.end(), { once: true });
  try {
    for await (const rollout of outbox) {
      yield rollout;
      if (rollout.phase === RolloutPhase.ROLLOUT_REMOVED) return;
    }
  } finally {
    stop();
  }
}
