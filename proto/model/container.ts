// The parts of standalone containers that managers, agents and clients must agree on.

import { type Task, TaskState } from "#proto/gen/types.ts";
import { isStandalone } from "#proto/model/task.ts";

/** The container was never started. It has files on its node, but no addresses, ports and processes. */
export const isOnlyCreated = ({ serviceId, run, desiredState }: Task): boolean =>
  serviceId === "" && run === 0 && desiredState === TaskState.TASK_READY;

/** The states of a container in Docker's terms. */
export type ContainerState = "created" | "running" | "paused" | "restarting" | "exited";

/** The state of a container or task. One that could not be started counts as exited. */
export const containerState = ({ status }: Pick<Task, "status">): ContainerState => {
  const { state = TaskState.TASK_NEW, restarts = 0, paused = false } = status ?? {};
  if (state >= TaskState.TASK_COMPLETE) return "exited";
  if (state === TaskState.TASK_RUNNING) return paused ? "paused" : "running";
  return restarts > 0 ? "restarting" : "created";
};

/** A standalone container that was only created or has ended. It is only kept for its files and its log. */
export const isAtRest = (task: Task): boolean =>
  isOnlyCreated(task) || (isStandalone(task) && containerState(task) === "exited");

/** Whether a security option shows all of /proc and /sys, and makes them writable. */
export const showsSystemPaths = (option: string): boolean => /^systempaths[:=]unconfined$/.test(option);

/** Whether a security option keeps processes from getting more rights, for example from setuid programs. */
export const forbidsNewPrivileges = (option: string): boolean =>
  /^no-new-privileges([:=](1|t|T|true|True|TRUE))?$/.test(option);

/** Set by `tsctl run --rm`. The managers remove the container after it has ended. */
export const AUTO_REMOVE_LABEL = "tswarm.auto-remove";

export const isAutoRemoved = (task: Pick<Task, "spec">): boolean =>
  task.spec?.container?.labels[AUTO_REMOVE_LABEL] === "true";
