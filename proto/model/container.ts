// The parts of standalone containers that managers, agents and clients must agree on.

import { fieldError, TswarmError } from "#base/errors.ts";
import { someOf } from "#base/text/some-of.ts";
import { HealthState, type Task, TaskState } from "#proto/gen/types.ts";
import { hasEnded, isStandalone } from "#proto/model/task.ts";

/** The container was never started. It has files on its node, but no addresses, ports and processes. */
export const isOnlyCreated = ({ serviceId, run, desiredState }: Task): boolean =>
  serviceId === "" && run === 0 && desiredState === TaskState.TASK_READY;

export const CONTAINER_STATES = ["created", "running", "exited", "paused", "restarting", "removing", "dead"] as const;
export type ContainerState = (typeof CONTAINER_STATES)[number];

/** The exit codes of shells for a program that they can't execute, and for a missing one. */
export const CANNOT_EXECUTE = 126;
export const PROGRAM_NOT_FOUND = 127;
/** Docker's exit code for other failed starts. */
const START_FAILED = 128;

/** The container runs or is paused. The task of a service with a health check is STARTING until it is healthy. */
export const hasProcess = ({ status }: Pick<Task, "status">): boolean =>
  status?.state === TaskState.TASK_RUNNING || (status?.state === TaskState.TASK_STARTING && status.pid > 0);

const hasRun = (task: Task): boolean => {
  const { state, run, startedAt, exitCode } = task.status!;
  if (startedAt > 0 || state === TaskState.TASK_COMPLETE) return true;
  // Early versions have stored neither runs nor start times.
  if (state === TaskState.TASK_SHUTDOWN && !isStandalone(task)) return true;
  return run === 0 && ![0, CANNOT_EXECUTE, PROGRAM_NOT_FOUND].includes(exitCode);
};

/** The state with Docker's meaning: a container whose start has failed is still "created", although its task has ended. */
export const containerState = (task: Task): ContainerState => {
  const { status } = task;
  if (status === undefined) return "created";
  if (hasProcess(task)) return status.paused ? "paused" : "running";
  if (!hasEnded(task)) return status.restarts > 0 ? "restarting" : "created";
  if (status.state === TaskState.TASK_REMOVE) return "removing";
  if (status.state === TaskState.TASK_ORPHANED) return "dead";
  return hasRun(task) ? "exited" : "created";
};

/** Whether Docker counts the container as running. */
export const isUp = (task: Task): boolean => hasProcess(task) || containerState(task) === "restarting";

/** Throws `conflict` for the start of a paused container. */
export const checkNotPaused = (task: Task): void => {
  if (containerState(task) === "paused")
    throw new TswarmError("conflict", "cannot start a paused container, try unpause instead");
};

/** The exit code of the last run, or that of a start that has failed or was refused. */
export const containerExitCode = (task: Task): number => {
  const { status, startRefusal } = task;
  const hasFailed = startRefusal !== undefined || (hasEnded(task) && !hasRun(task) && status!.error !== "");
  return status?.exitCode || (hasFailed ? START_FAILED : 0);
};

export const hasExitedWith = (task: Task, code: number): boolean =>
  containerState(task) === "exited" && task.status!.exitCode === code;

const HEALTH: Readonly<Record<number, string>> = {
  [HealthState.HEALTH_NONE]: "none",
  [HealthState.HEALTH_STARTING]: "starting",
  [HealthState.HEALTH_HEALTHY]: "healthy",
  [HealthState.HEALTH_UNHEALTHY]: "unhealthy",
};

export const HEALTH_NAMES: readonly string[] = Object.values(HEALTH);

export const containerHealth = ({ status }: Task): string => HEALTH[status?.health?.state ?? 0] ?? "none";

/** The health of a running container, to append to its state as Docker does. Empty if it is not checked. */
export const healthText = (task: Task): string => {
  const health = containerHealth(task);
  if (health === "none" || hasEnded(task)) return "";
  return health === "starting" ? " (health: starting)" : ` (${health})`;
};

/** The column STATUS of `ps`: "Up 5 minutes (healthy)". @param age how long the container has had its state */
export const containerStatus = (task: Task, age: string): string => {
  const texts: Record<ContainerState, string> = {
    created: "Created",
    running: `Up ${age}${healthText(task)}`,
    paused: `Up ${age} (Paused)`,
    restarting: `Restarting (${task.status?.exitCode}) ${age} ago`,
    exited: `Exited (${task.status?.exitCode}) ${age} ago`,
    removing: "Removal In Progress",
    dead: "Dead",
  };
  return texts[containerState(task)];
};

/** A standalone container that was only created or has ended. It is only kept for its files and its log. */
export const isAtRest = (task: Task): boolean => isOnlyCreated(task) || (isStandalone(task) && hasEnded(task));

/** Whether a security option shows all of /proc and /sys, and makes them writable. */
export const showsSystemPaths = (option: string): boolean => /^systempaths[:=]unconfined$/.test(option);

/** Whether a security option keeps processes from getting more rights, for example from setuid programs. */
export const forbidsNewPrivileges = (option: string): boolean =>
  /^no-new-privileges([:=](1|t|T|true|True|TRUE))?$/.test(option);

/** Set by `tsctl run --rm`. The managers remove the container after it has ended. */
export const AUTO_REMOVE_LABEL = "tswarm.auto-remove";

export const isAutoRemoved = (task: Pick<Task, "spec">): boolean =>
  task.spec?.container?.labels[AUTO_REMOVE_LABEL] === "true";

/** Marks a container of `tsctl debug`, which ends with its client. The value is the id of its target. */
export const DEBUG_LABEL = "tswarm.debug";

export const isDebugContainer = (task: Pick<Task, "spec" | "networkOwner">): boolean =>
  task.networkOwner !== "" && task.spec?.container?.labels[DEBUG_LABEL] !== undefined;

/** A command as lists show it. Arguments with blanks or quotes are quoted. */
export const commandText = ([program = "", ...args]: readonly string[]): string =>
  [program, ...args.map((arg) => (/[\s"']/.test(arg) ? `'${arg}'` : arg))].join(" ");

/** Throws `conflict` if one of a node's tasks is a standalone container, whose files would be lost if the node left its cluster. */
export const refuseLosingContainers = (tasks: readonly Task[]): void => {
  const kept = tasks.filter((task) => task.serviceId === "" && task.vpn === undefined && !isAutoRemoved(task));
  if (kept.length === 0) return;
  throw fieldError(
    "conflict",
    "node",
    `it has standalone containers, which can't leave the cluster with it: ${someOf(kept.map(({ name }) => name))}`,
    "Remove them with tsctl rm, or run tsctl cluster leave --remove-containers on the node. Their volumes stay",
  );
};
