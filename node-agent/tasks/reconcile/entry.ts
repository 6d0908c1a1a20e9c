// The state that the task runner keeps for each task.

import type { Clock } from "#base/clock.ts";
import { isSameName } from "#base/text/same-name.ts";
import { type ContainerSpec, type ExitStatus, UNKNOWN_EXIT_CODE } from "#node-agent/containers/runtime/runtime.ts";
import type { Counters } from "#node-agent/containers/usage/counters.ts";
import { type Changes, createChanges } from "#node-agent/tasks/reconcile/changes.ts";
import type { End } from "#node-agent/tasks/steps/local-restart.ts";
import type { Observed, Shutdown } from "#node-agent/tasks/steps/step.ts";
import type { HealthLog } from "#proto/gen/node.ts";
import { HealthState, type Task, TaskState, TaskStatus } from "#proto/gen/types.ts";
import { isOnlyCreated } from "#proto/model/container.ts";
import { isEnded, isStandalone, isWanted as isTaskWanted, waitsForHealth } from "#proto/model/task.ts";
import { taskError } from "#proto/model/task-error.ts";

export type Entry = {
  task: Task;
  status: TaskStatus;
  /** Whether `status` is recorded on disk. */
  recorded: boolean;
  /** Whether the node view has the task. */
  assigned: boolean;
  container: Observed["container"];
  exit: ExitStatus | undefined;
  holdsResources: boolean;
  /** The root filesystem is mounted for somebody who copies files of the stopped container. */
  isCopying?: boolean;
  /** The agent has not recorded yet which data the adopted container has. */
  hasUnknownData?: boolean;
  /** Resolved when the container was created, or its resources were released. */
  settled?: PromiseWithResolvers<void> | undefined;
  /** When draining began: monotonic time in ms. */
  drainingSince: number | undefined;
  /** How long after that all nodes had removed the task from their backends. */
  removalMs?: number | undefined;
  /** Undefined for a container that an earlier agent process has created. */
  netns: ContainerSpec["netns"] | undefined;
  /** The health checks that this agent process has run, also in earlier runs of the container. */
  healthLog?: HealthLog | undefined;
  /** The running container gets no traffic yet, because it does not listen where an earlier task did. */
  awaitsListener?: boolean;
  /** How often this agent has paused the container. */
  pauses: number;
  /** The container is frozen for a backup. */
  isHeld?: boolean;
  /** What the container had used when it ended. */
  used: Counters | undefined;
  /** Whether draining has found that no clients are left. */
  unused: boolean;
  /** A user has killed the container, so it is not restarted. */
  isKilled: boolean;
  /** The delay before the last restart in ms, or 0. */
  restartDelayMs: number;
  /** Monotonic time in ms, up to which the next step may have to wait. */
  waitUntil: number;
  /** Whether the managers have answered since the container has ended or was withdrawn. Undefined: not asked. */
  haveManagersAnswered?: boolean | undefined;
  /** Undefined unless the node shuts down. */
  shutdown?: Shutdown["phase"];
  /** Called when the task's loop has nothing to do, or can't do it. */
  onIdle?: () => void;
  /** Aborted when the current run of the task has ended. */
  ended: AbortController;
  readonly changes: Changes;
};

const ASSIGNED = TaskStatus.fromPartial({ state: TaskState.TASK_ASSIGNED });

/** Whether the control plane has begun another run than the one that this node knows. */
export const isOutdated = ({ task, status }: Entry): boolean => task.run !== status.run;

export const isAccepted = ({ assigned, status }: Entry): boolean => assigned && status.state > TaskState.TASK_ASSIGNED;

/** Whether the managers have not told the task to stop. */
export const shouldRun = ({ assigned, task }: Entry): boolean => assigned && isTaskWanted(task);

/** Whether the task should run, or be prepared for it. The files of a new container are prepared for all runs. */
export const isWanted = (entry: Entry): boolean => shouldRun(entry) && (!isOutdated(entry) || entry.status.run === 0);

/** Continues with the task's current run. */
export const beginRun = (entry: Entry): void => {
  entry.status = { ...ASSIGNED, run: entry.task.run };
  entry.recorded = false;
  entry.exit = undefined;
  entry.isKilled = false;
  entry.restartDelayMs = 0;
  entry.waitUntil = 0;
  entry.ended = new AbortController();
};

/** The task with the status that this node has, which may be newer than that of the managers. */
export const withOwnStatus = ({ task, status }: Entry): Task => ({ ...task, status });

/** How the container has ended. One that still runs would only be stopped for a failure. */
export const endOf = ({ task, exit, status }: Entry): End => {
  if (exit?.nodeRestarted) return "node restart";
  const hasFault =
    (status.health?.state === HealthState.HEALTH_UNHEALTHY && !waitsForHealth(task)) ||
    status.postStart.some(({ exitCode }) => exitCode !== 0);
  return exit?.code === 0 && !hasFault ? "success" : "failure";
};

/** Of a container that has disappeared. Nobody knows when it ended. */
export const unknownExit = (reason: string): ExitStatus => ({
  code: UNKNOWN_EXIT_CODE,
  at: 0,
  reason: taskError("interrupted", { reason, exitCode: UNKNOWN_EXIT_CODE }),
  nodeRestarted: true,
});

/** A task that should have a container and has none is treated as after a power loss, so its restart policy applies. */
export const noteLostContainer = (entry: Entry): void => {
  const { task, status, container } = entry;
  const isExpected = status.state >= TaskState.TASK_READY && !isEnded(status.state);
  if (container !== "none" || !isExpected || isOnlyCreated(task) || isOutdated(entry)) return;
  entry.container = "exited";
  entry.exit = unknownExit("the container no longer exists");
  entry.holdsResources = true;
};

/** Returns the entry of a task whose container has not been found yet. */
export const newEntry = (task: Task, clock: Clock): Entry => {
  const status = task.status ?? ASSIGNED;
  const ended = new AbortController();
  if (isEnded(status.state)) ended.abort();
  const entry: Entry = {
    task,
    status,
    recorded: true,
    assigned: true,
    container: "none",
    exit: undefined,
    holdsResources: false,
    netns: undefined,
    pauses: 0,
    used: undefined,
    // If an earlier agent process was already draining the task, continue from its start time.
    drainingSince: status.draining ? clock.monotonic() - Math.max(clock.now() - status.at, 0) : undefined,
    unused: false,
    isKilled: false,
    restartDelayMs: 0,
    waitUntil: 0,
    ended,
    changes: createChanges(clock),
  };
  noteLostContainer(entry);
  return entry;
};

/** The names of standalone containers are unique on their node. */
export const containerNamed = (entries: Iterable<Entry>, name: string): Entry | undefined =>
  [...entries].find(({ task, assigned }) => assigned && isStandalone(task) && isSameName(task.name, name));

/** The container's first process, or 0. */
export const pidOf = ({ container, status }: Entry): number =>
  container === "created" || container === "running" ? status.pid : 0;
