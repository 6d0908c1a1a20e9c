// The state machine of a task on its node. The states are those of Docker Swarm, see "Tasks" in architecture.md. A pure
// function compares the desired with the observed state, and returns the next state and the action that leads to it. A
// task only returns to an earlier state to start again: the control plane begins another run of a standalone container, or
// the agent follows the restart policy and counts the restart.

import type { CodedText } from "#base/coded-text.ts";
import { TaskState } from "#proto/gen/types.ts";
import { isEnded } from "#proto/model/task.ts";
import { taskError } from "#proto/model/task-error.ts";

export type Observed = {
  /** The container's state in the runtime. */
  readonly container: "none" | "created" | "running" | "exited";
  readonly exitCode: number;
  /** The error if `exitCode` is not 0. Undefined if the program has ended by itself. */
  readonly exitReason: CodedText | undefined;
  /** The container does not listen yet, or its health check or its hooks have not succeeded yet. */
  readonly isStarting: boolean;
  /** Why the container has to be stopped: it is unhealthy, or a hook has failed. */
  readonly fault: { readonly message: string; readonly error: CodedText } | undefined;
  /** The task still has a network namespace, a root filesystem or a container. */
  readonly holdsResources: boolean;
  /** Clients may still use the task: it has connections, or may get new ones. */
  readonly inUse: boolean;
  /** The node view has the task. Without it, the control plane has removed the task. */
  readonly assigned: boolean;
  /** The control plane has begun another run. */
  readonly isOutdated: boolean;
  /** The restart policy wants another start if the container ends on its own. */
  readonly isRestarted: boolean;
  /** The time for the next start has not come, or a client must attach to the container first. */
  readonly mustWait: boolean;
  /**
   * What follows when the container of a service's task has ended: the task ends, and the managers replace it; the agent must
   * find out whether they answer; or it restarts the container because they don't.
   */
  readonly afterExit: "end" | "ask" | "restart";
  /** The container must end, and the task then begins again. */
  readonly stopsForBackup?: boolean;
  /** Undefined unless the node shuts down. */
  readonly shutdown: Shutdown | undefined;
};

export type Shutdown = {
  /** "waiting": the container runs until its turn has come. "stopped": it has ended because of the shutdown. */
  readonly phase: "waiting" | "due" | "stopped";
  /** The task belongs to a service, and the managers have not been told yet that it stops. */
  readonly mustWithdraw: boolean;
  /** The task belongs to a service, and may run again after the boot. */
  readonly isResumable: boolean;
  readonly isStandalone: boolean;
};

export type Action =
  | "none"
  /** Finds the image, sets up root filesystem and networking, and creates the container. */
  | "prepare"
  | "start"
  /** Waits a moment for clients to disconnect. */
  | "drain"
  /** Sends the stop signal, and SIGKILL after the grace period. Waits until the container has ended. */
  | "stop"
  /** Removes everything except the task's record and log, and the files of a standalone container. */
  | "release"
  /** The same, before the container starts again. */
  | "restart"
  /** Finds out whether the managers answer. */
  | "ask"
  /** Reports that the task no longer runs, so that it gets no new connections. */
  | "withdraw"
  /** Continues with the current run. */
  | "begin"
  /** Removes what is left. */
  | "forget";

export type Step = {
  readonly next: TaskState;
  readonly action: Action;
  /** The next state when the action fails. */
  readonly failed: TaskState;
  readonly message: string;
  readonly error?: CodedText;
};

const {
  TASK_ACCEPTED,
  TASK_ASSIGNED,
  TASK_COMPLETE,
  TASK_FAILED,
  TASK_PREPARING,
  TASK_READY,
  TASK_REJECTED,
  TASK_RUNNING,
  TASK_SHUTDOWN,
  TASK_STARTING,
} = TaskState;

const stay = (state: TaskState, action: Action): Step => ({ next: state, action, failed: state, message: "" });

const RESTART: Step = { next: TASK_ACCEPTED, action: "restart", failed: TASK_ACCEPTED, message: "restarting" };

const exited = (state: TaskState, observed: Observed, stopping: boolean): Step => {
  const end = endOf(observed, stopping);
  if (stopping) return end;
  // The end of a task is final, because the managers release its addresses. So it is not reported before this is known.
  if (observed.afterExit === "ask") return stay(state, "ask");
  const isRestarted = observed.afterExit === "restart" || (observed.isRestarted && observed.fault === undefined);
  return isRestarted ? { ...end, ...RESTART } : end;
};

export const SHUT_DOWN_ERROR = taskError("node_shut_down", {});

/** The step for a task that should run, but whose node shuts down. Undefined if it is the usual one. */
const shutdownStep = (state: TaskState, observed: Observed, shutdown: Shutdown): Step | "nothing" | undefined => {
  if (shutdown.phase === "stopped") {
    const error = SHUT_DOWN_ERROR;
    if (shutdown.isResumable) return observed.holdsResources ? stay(state, "release") : "nothing";
    // A job may finish within its grace period, and must not be repeated then.
    if (!shutdown.isStandalone && observed.exitCode === 0) return endOf(observed, false);
    if (!shutdown.isStandalone) return { next: TASK_FAILED, action: "none", failed: state, message: "shutdown", error };
    if (observed.container !== "exited") return "nothing";
    return observed.isRestarted ? { ...RESTART, error } : endOf(observed, true);
  }
  if (observed.container !== "running")
    return state === TASK_RUNNING || (state === TASK_STARTING && observed.container === "exited")
      ? undefined
      : "nothing";
  if (shutdown.phase === "waiting") return undefined;
  if (shutdown.mustWithdraw) return stay(state, "withdraw");
  return stay(state, observed.inUse ? "drain" : "stop");
};

const backupStep = (state: TaskState, { container, inUse }: Observed): Step => {
  if (container === "running") return stay(state, inUse ? "drain" : "stop");
  return { ...RESTART, message: "stopped for a backup" };
};

const endOf = ({ exitCode, exitReason, fault }: Observed, stopping: boolean): Step => {
  if (stopping) return { next: TASK_SHUTDOWN, action: "none", failed: TASK_FAILED, message: "shutdown" };
  // The agent was stopping the container, and was restarted meanwhile.
  if (fault !== undefined) return { next: TASK_FAILED, action: "none", failed: TASK_FAILED, ...fault };
  if (exitCode === 0) return { next: TASK_COMPLETE, action: "none", failed: TASK_FAILED, message: "finished" };
  const error = exitReason ?? taskError("exited", { exitCode });
  return { next: TASK_FAILED, action: "none", failed: TASK_FAILED, message: "started", error };
};

/** Returns the next step for a task in `state` that should be in `desired`. "nothing": wait until something changes. */
export const step = (state: TaskState, desired: TaskState, observed: Observed): Step | "nothing" => {
  const stopping = desired >= TASK_SHUTDOWN || !observed.assigned || observed.isOutdated;
  if (observed.isOutdated && observed.assigned && observed.container === "none" && !observed.holdsResources)
    return { next: TASK_ASSIGNED, action: "begin", failed: state, message: "" };
  if (isEnded(state)) {
    if (observed.holdsResources) return stay(state, "release");
    return observed.assigned ? "nothing" : stay(state, "forget");
  }
  if (observed.stopsForBackup && !stopping) return backupStep(state, observed);
  const forShutdown = stopping ? undefined : observed.shutdown && shutdownStep(state, observed, observed.shutdown);
  if (forShutdown !== undefined) return forShutdown;
  if (observed.container === "exited" && state >= TASK_STARTING) return exited(state, observed, stopping);
  if (stopping && observed.container === "running" && observed.inUse)
    return { next: state, action: "drain", failed: state, message: "draining" };
  // A stop that fails is repeated. The task must not end before its container, because its addresses would be reused.
  if (stopping)
    return observed.container === "running"
      ? { next: TASK_SHUTDOWN, action: "stop", failed: state, message: "shutdown" }
      : { next: TASK_SHUTDOWN, action: "none", failed: TASK_FAILED, message: "shut down before it started" };
  if (observed.container === "running" && observed.fault !== undefined)
    return {
      next: observed.afterExit === "end" ? TASK_FAILED : state,
      action: "stop",
      failed: state,
      ...observed.fault,
    };
  if (state < TASK_ACCEPTED) return { next: TASK_ACCEPTED, action: "none", failed: TASK_REJECTED, message: "accepted" };
  if (state < TASK_READY && desired < TASK_READY) return "nothing";
  if (state < TASK_PREPARING && observed.mustWait) return "nothing";
  if (state < TASK_PREPARING)
    return { next: TASK_PREPARING, action: "none", failed: TASK_REJECTED, message: "preparing" };
  if (state < TASK_READY) return { next: TASK_READY, action: "prepare", failed: TASK_REJECTED, message: "prepared" };
  if (state < TASK_STARTING) {
    if (desired < TASK_RUNNING || observed.mustWait) return "nothing";
    return { next: TASK_STARTING, action: "none", failed: TASK_FAILED, message: "starting" };
  }
  // Clients may connect when the task is RUNNING, so the first successful health check and the hooks come before.
  if (state < TASK_RUNNING && observed.container === "running" && observed.isStarting) return "nothing";
  if (state < TASK_RUNNING)
    return {
      next: TASK_RUNNING,
      action: observed.container === "running" ? "none" : "start",
      failed: TASK_FAILED,
      message: "started",
    };
  // The container should run but doesn't exist: the host was restarted, or somebody removed the container.
  if (observed.container !== "running")
    return {
      next: TASK_FAILED,
      action: "none",
      failed: TASK_FAILED,
      message: "started",
      error: taskError("container_lost", {}),
    };
  return "nothing";
};
