// Streams the progress of a service's rollout to clients that wait for it.

import { createOutbox } from "#base/flow-control/outbox.ts";
import { needsPatience } from "#control-plane/orchestrator/needs-patience.ts";
import { rolloutOf } from "#control-plane/orchestrator/rollout/progress.ts";
import type { State } from "#control-plane/state/types.ts";
import { type FollowServiceRequest, RolloutPhase, ServiceRollout } from "#proto/gen/control.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { isGone, isLost, isSilent } from "#proto/model/node.ts";
import { isGlobal } from "#proto/model/service.ts";
import { isLeaving } from "#proto/model/task.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

type Followed = Pick<
  State,
  "watch" | "get" | "all" | "ingressNetwork" | "tasksOfService" | "tasksOfNode" | "fileByName"
>;

/**
 * Yields the current rollout, and again after each change, until the service is removed. Changes are combined if the
 * client reads slowly.
 * @param now the leader's clock, in ms since the epoch
 */
export async function* followService(
  state: Followed,
  { id, acceptedPause }: FollowServiceRequest,
  { signal }: Pick<RpcContext, "signal">,
  now: () => number,
): AsyncGenerator<ServiceRollout> {
  const outbox = createOutbox<ServiceRollout>();
  const currentRollout = (): ServiceRollout => {
    const service = state.get("service", id);
    if (service === undefined) return ServiceRollout.fromPartial({ phase: RolloutPhase.ROLLOUT_REMOVED });
    const tasks = state.tasksOfService(id);
    const rollout = rolloutOf({ tx: state, service }, tasks, now(), acceptedPause);
    const stopping = tasks.filter((task) => isLeaving(task) && !isGone(state.get("node", task.nodeId)));
    // Users scale a database down in order to copy its files.
    const isAwaited = (task: Task): boolean =>
      task.desiredState === TaskState.TASK_REMOVE && needsPatience(state, task);
    const awaitsRemoval = stopping.some(isAwaited) || undefined;
    const isEarly = rollout.phase === RolloutPhase.ROLLOUT_ARRIVED && awaitsRemoval;
    const phase = isEarly ? RolloutPhase.ROLLOUT_WORKING : rollout.phase;
    return { ...rollout, phase, stopping: stopping.length, awaitsRemoval };
  };
  const stop = state.watch(({ events, restored }) => {
    const concerned = events.some(
      ({ table, object, previous }) =>
        (table === "service" && object.id === id) ||
        (table === "task" && object.serviceId === id) ||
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
