// The state of a container in Docker's words.

import { humanDuration } from "#base/text/human-duration.ts";
import { startFailureText } from "#engine-api/translate/docker-words.ts";
import { HealthState, type Task, TaskState } from "#proto/gen/types.ts";
import { hasEnded } from "#proto/model/task.ts";

/** Docker's names for the states of a container. */
export type DockerState = "created" | "running" | "paused" | "restarting" | "removing" | "exited" | "dead";

const { TASK_COMPLETE, TASK_ORPHANED, TASK_REMOVE, TASK_RUNNING, TASK_STARTING } = TaskState;

/** Whether the container has a process. The task of a service with a health check is STARTING until it is healthy. */
const isRunning = ({ status }: Task): boolean =>
  status?.state === TASK_RUNNING || (status?.state === TASK_STARTING && status.pid > 0);

export const dockerState = (task: Task): DockerState => {
  const { state = TaskState.TASK_NEW, startedAt = 0, restarts = 0, paused = false } = task.status ?? {};
  if (isRunning(task)) return paused ? "paused" : "running";
  if (state < TASK_RUNNING && restarts > 0) return "restarting";
  // A container whose program could not be started stays in the state "created".
  if (state < TASK_COMPLETE || (startedAt === 0 && state < TASK_REMOVE)) return "created";
  if (state === TASK_REMOVE) return "removing";
  return state === TASK_ORPHANED ? "dead" : "exited";
};

/** Whether Docker counts the container as running. */
export const isUp = (task: Task): boolean => ["running", "paused", "restarting"].includes(dockerState(task));

/** An ended task remembers its addresses, but another container may have them now. */
export const withHeldAddresses = (task: Task): Task => (hasEnded(task) ? { ...task, attachments: [] } : task);

/** Why the program could not be started, or "". A program that has only ended with another code than 0 has no error in Docker. */
export const startFailure = ({ status, startRefusal }: Task): string =>
  startRefusal ?? (status?.startedAt === 0 ? startFailureText(status.error) : "");

/** Docker's code for a failed start, unless the program is missing (127) or can't be executed (126). */
const START_FAILED = 128;

export const dockerExitCode = (task: Task): number => {
  const { state = TaskState.TASK_NEW, exitCode = 0 } = task.status ?? {};
  if (task.startRefusal !== undefined) return exitCode || START_FAILED;
  return exitCode === 0 && state >= TASK_COMPLETE && startFailure(task) !== "" ? START_FAILED : exitCode;
};

/** Whether the kernel has killed a process of the container for lack of memory. */
export const isOomKilled = ({ status }: Task): boolean => /out of memory/i.test(status?.error ?? "");

const HEALTH: Readonly<Record<number, string>> = {
  [HealthState.HEALTH_STARTING]: "starting",
  [HealthState.HEALTH_HEALTHY]: "healthy",
  [HealthState.HEALTH_UNHEALTHY]: "unhealthy",
};

/** "starting", "healthy", "unhealthy", or "none" without a health check. */
export const dockerHealth = ({ status }: Task): string => HEALTH[status?.health?.state ?? 0] ?? "none";

/** The column STATUS of `docker ps`: "Up 5 minutes (healthy)". @param now ms since the epoch */
export const statusText = (task: Task, now: number): string => {
  const { exitCode = 0, at = now, startedAt = 0 } = task.status ?? {};
  const since = (time: number): string => humanDuration(Math.max(0, now - time));
  switch (dockerState(task)) {
    case "created":
      return "Created";
    case "running": {
      const health = dockerHealth(task);
      const suffix = { none: "", starting: " (health: starting)" }[health] ?? ` (${health})`;
      return `Up ${since(startedAt || at)}${suffix}`;
    }
    case "paused":
      return `Up ${since(startedAt || at)} (Paused)`;
    case "restarting":
      return `Restarting (${exitCode}) ${since(at)} ago`;
    case "removing":
      return "Removal In Progress";
    case "dead":
      return "Dead";
    case "exited":
      return `Exited (${exitCode}) ${since(at)} ago`;
  }
};
