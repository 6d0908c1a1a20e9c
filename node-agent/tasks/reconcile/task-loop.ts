import { createBackoff } from "#base/backoff.ts";
import { TswarmError } from "#base/errors.ts";
import { UNKNOWN_EXIT_CODE } from "#node-agent/containers/runtime/runtime.ts";
import type { Actions } from "#node-agent/tasks/reconcile/actions.ts";
import type { Attachments } from "#node-agent/tasks/reconcile/attachments.ts";
import { type Entry, endOf, isOutdated, withOwnStatus } from "#node-agent/tasks/reconcile/entry.ts";
import { type RestingVolumes, stopsForBackup } from "#node-agent/tasks/reconcile/resting-volumes.ts";
import type { StatusContext } from "#node-agent/tasks/reconcile/statuses.ts";
import { shouldDrain } from "#node-agent/tasks/steps/drain.ts";
import { unhealthyError } from "#node-agent/tasks/steps/health.ts";
import { hookError, hooksState } from "#node-agent/tasks/steps/hooks.ts";
import { isResumable, mayRestartLocally, mayStartFromSavedView } from "#node-agent/tasks/steps/local-restart.ts";
import { isRestarted } from "#node-agent/tasks/steps/restart.ts";
import { type Action, type Observed, type Step, step } from "#node-agent/tasks/steps/step.ts";
import { HealthState, TaskState } from "#proto/gen/types.ts";
import { isOnlyCreated } from "#proto/model/container.ts";
import { startFailureCode } from "#proto/model/crun-error.ts";
import { hasEnded, isEnded, isStandalone, isWithdrawn, waitsForHealth } from "#proto/model/task.ts";
import { errorFields, failedStep } from "#proto/model/task-error.ts";

/** The delay before a failed step is retried. */
const BACKOFF = { firstMs: 1_000, longestMs: 16_000 };
/**
 * The actions that only begin when the task's status is recorded on disk. A restarted agent must know that they were
 * begun. Otherwise it could run a task's process twice, or remove its container as one without a task.
 */
const RECORDED_FIRST: ReadonlySet<Action> = new Set(["prepare", "start"]);

export type TaskLoopOptions = StatusContext & {
  readonly actions: Actions;
  readonly resting: RestingVolumes;
  readonly attachments: Pick<Attachments, "isAwaited">;
};

/**
 * The task's desired state. A task that has ended for the control plane must not run, whatever this node has recorded.
 */
const desiredOf = ({ task }: Entry): TaskState => (hasEnded(task) ? TaskState.TASK_SHUTDOWN : task.desiredState);

/** The health on which the task depends. As in Docker, the health of a standalone container is only shown. */
const healthOf = ({ task, status }: Entry): HealthState =>
  (!isStandalone(task) && status.health?.state) || HealthState.HEALTH_NONE;

/** Whether the container does not listen yet, or its health check or the hooks after its start have not succeeded yet. */
const isStarting = (entry: Entry): boolean =>
  entry.awaitsListener === true ||
  healthOf(entry) === HealthState.HEALTH_STARTING ||
  healthOf(entry) === HealthState.HEALTH_UNHEALTHY ||
  hooksState(entry.task.spec?.container?.postStart ?? [], entry.status.postStart) === "running";

const faultOf = (entry: Entry): Observed["fault"] => {
  const { status } = entry;
  const error = hookError("post_start", status.postStart);
  if (error !== undefined) return { message: "hook failed", error };
  if (healthOf(entry) !== HealthState.HEALTH_UNHEALTHY || waitsForHealth(entry.task)) return undefined;
  return { message: "unhealthy", error: unhealthyError(status.health) };
};

/** Whether the agent starts a standalone container again. A shutdown counts as a failure, as a power loss does. */
const isRestartedByPolicy = ({ task, status, exit, isKilled, shutdown }: Entry): boolean => {
  const code = shutdown === "stopped" ? UNKNOWN_EXIT_CODE : (exit?.code ?? 0);
  return isStandalone(task) && !isKilled && isRestarted(task.spec?.restart, code, status.restarts);
};

const shutdownOf = ({ task, status, shutdown: phase }: Entry): Observed["shutdown"] => {
  if (phase === undefined) return undefined;
  const mustWithdraw = !isStandalone(task) && !isWithdrawn(status);
  return { phase, isStandalone: isStandalone(task), mustWithdraw, isResumable: isResumable(task) };
};

/** Returns the loop. It ends when the task is forgotten or `entry.changes` has ended, and never rejects. */
export const createTaskLoop = (options: TaskLoopOptions) => {
  const { clock, logger, statuses, actions, attachments, sharedFiles, managers, view } = options;

  const afterExit = (entry: Entry): Observed["afterExit"] => {
    const isEnding = !isEnded(entry.status.state) && (entry.container === "exited" || faultOf(entry) !== undefined);
    if (!isEnding || entry.haveManagersAnswered) return "end";
    const isAllowed = mayRestartLocally(withOwnStatus(entry), {
      end: endOf(entry),
      now: clock.now(),
      hasFiles: sharedFiles.has(entry.task, view().files),
      isOnlyManager: managers.isOnlyManager(),
    });
    if (!isAllowed) return "end";
    return entry.haveManagersAnswered === undefined ? "ask" : "restart";
  };

  /** Whether to wait for clients before the task is stopped. */
  const isInUse = (entry: Entry): boolean => {
    const since = entry.drainingSince === undefined ? 0 : clock.monotonic() - entry.drainingSince;
    const state = isWithdrawn(entry.status) ? TaskState.TASK_RUNNING : entry.status.state;
    return entry.assigned && !entry.unused && shouldDrain(entry.task, state, since, view(), entry.removalMs);
  };

  const mustWait = ({ task, status, waitUntil }: Entry): boolean =>
    clock.monotonic() < waitUntil && !(status.state === TaskState.TASK_READY && attachments.isAwaited(task.id));

  /** A task that must not run twice, or lacks its secrets, is neither prepared nor started until the managers confirm it. */
  const allowedState = (entry: Entry): TaskState => {
    const desired = desiredOf(entry);
    const isFirstStart = entry.status.state < TaskState.TASK_STARTING && entry.status.restarts === 0;
    if (!view().isSaved || !isFirstStart || desired > TaskState.TASK_RUNNING) return desired;
    const hasFiles = sharedFiles.has(entry.task, view().files);
    return hasFiles && mayStartFromSavedView(entry.task, managers.isOnlyManager()) ? desired : TaskState.TASK_ACCEPTED;
  };

  const observe = (entry: Entry): Observed => ({
    container: entry.container,
    exitCode: entry.exit?.code ?? 0,
    exitReason: entry.exit?.reason,
    isStarting: isStarting(entry),
    fault: faultOf(entry),
    holdsResources: entry.holdsResources,
    inUse: isInUse(entry),
    assigned: entry.assigned,
    isOutdated: isOutdated(entry),
    isRestarted: isRestartedByPolicy(entry),
    mustWait: mustWait(entry) || options.resting.keepsStopped(entry),
    stopsForBackup: stopsForBackup(entry),
    afterExit: afterExit(entry),
    shutdown: shutdownOf(entry),
  });

  const perform = async (entry: Entry, todo: Step): Promise<void> => {
    try {
      if (!entry.recorded && RECORDED_FIRST.has(todo.action)) statuses.record(entry);
      await actions.perform(entry, todo.action);
    } catch (thrown) {
      const error = failedStep(TswarmError.from(thrown));
      if (todo.failed <= entry.status.state) {
        // The loop retries the step. The error of a task that has ended says why it did.
        if (!isEnded(entry.status.state) && entry.status.error !== error.text)
          statuses.update(entry, errorFields(error));
        throw thrown;
      }
      logger.warn("task failed", {
        task: entry.task.id,
        name: entry.task.name,
        action: todo.action,
        error: error.text,
      });
      entry.status = { ...entry.status, pid: 0, exitCode: startFailureCode(error.info) ?? entry.status.exitCode };
      statuses.set(entry, todo.failed, todo.message, error);
      return;
    }
    // The container was not created, because the task should no longer run. The next step shuts it down.
    if (todo.action === "prepare" && entry.container === "none" && !isOnlyCreated(entry.task)) return;
    // The next step waits for the first successful health check and the hooks, or stops the container.
    if (todo.action === "start" && (isStarting(entry) || faultOf(entry) !== undefined)) return;
    if (todo.action === "begin" || todo.action === "withdraw") return;
    if (todo.action === "restart" && !stopsForBackup(entry))
      entry.status = { ...entry.status, restartReason: todo.error?.text ?? "", restartInfo: todo.error?.info };
    if (todo.action !== "forget" && todo.next !== entry.status.state)
      statuses.set(entry, todo.next, todo.message, todo.error ?? hookError("pre_stop", entry.status.preStop));
  };

  return async (entry: Entry): Promise<void> => {
    const backoff = createBackoff(BACKOFF);
    while (!entry.changes.hasEnded()) {
      entry.changes.clear();
      try {
        // Read first, because a delay that ends after the step was chosen must still wake the loop.
        const delayMs = mustWait(entry) ? entry.waitUntil - clock.monotonic() : undefined;
        const todo = step(entry.status.state, allowedState(entry), observe(entry));
        if (todo === "nothing") {
          if (!entry.recorded) statuses.record(entry);
          entry.onIdle?.();
          await entry.changes.wait(delayMs);
        } else await perform(entry, todo);
        if (todo !== "nothing" && todo.action === "forget") return entry.onIdle?.();
        backoff.reset();
      } catch (error) {
        const retryMs = backoff.next();
        logger.warn("task step failed, retrying", { task: entry.task.id, name: entry.task.name, retryMs, error });
        entry.onIdle?.();
        await entry.changes.wait(retryMs);
      }
    }
  };
};
