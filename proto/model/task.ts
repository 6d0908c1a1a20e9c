// Predicates over the desired and the observed state of a task. All components use these, so that they agree on which
// tasks run, will run, or have ended.

import {
  HealthState,
  type PortList,
  type Service,
  type Task,
  type TaskSpec,
  TaskState,
  type TaskStatus,
} from "#proto/gen/types.ts";

export const observed = (task: Pick<Task, "status"> | undefined): TaskState =>
  task?.status?.state ?? TaskState.TASK_NEW;

export const isEnded = (state: TaskState): boolean => state > TaskState.TASK_RUNNING;

/** The task's container no longer runs, or its node was given up. */
export const hasEnded = (task: Pick<Task, "status"> | undefined): boolean => isEnded(observed(task));

/** A container of `tsctl run` or `docker run` is a task without a service. */
export const isStandalone = ({ serviceId }: Pick<Task, "serviceId">): boolean => serviceId === "";

/** The task should run, now or after a delay. */
export const isWanted = (task: Task): boolean => task.desiredState <= TaskState.TASK_RUNNING;

/** The task should run and has not ended, so it fills its slot. */
export const isLive = (task: Task): boolean => isWanted(task) && !hasEnded(task);

/** The task should stop but has not ended yet. It still holds its addresses and resources. */
export const isLeaving = (task: Task): boolean => !isWanted(task) && !hasEnded(task);

export const isUnhealthy = (task: Pick<Task, "status"> | undefined): boolean =>
  task?.status?.health?.state === HealthState.HEALTH_UNHEALTHY;

/** The task runs and should go on, whatever its health is. */
export const isStarted = (task: Task): boolean =>
  task.desiredState === TaskState.TASK_RUNNING && observed(task) === TaskState.TASK_RUNNING;

/** The agent keeps the task's container running while it is unhealthy. */
export const waitsForHealth = ({ spec }: Pick<Task, "spec">): boolean => spec?.onUnhealthy === "wait";

/** The task is unhealthy, and is given time to recover. */
export const isRecovering = (task: Task): boolean => waitsForHealth(task) && isUnhealthy(task) && isLive(task);

/** The task gets connections. An unhealthy one is stopped by its agent, unless it `waitsForHealth`. */
export const isRunning = (task: Task): boolean => isStarted(task) && !isUnhealthy(task);

/** The task has a node. From then on only the agent can report that it ended. */
export const isAssigned = (task: Task): boolean => task.nodeId !== "";

/** The slot of this task should move to another node, to which rebalancing has assigned it. */
export const isRebalanced = ({ moveTo, nodeId }: Task): boolean => moveTo !== "" && nodeId !== "" && moveTo !== nodeId;

/** When the task was last written (ms). This is the leader's clock, which timers are compared with. */
export const changedAt = (task: Task): number => task.meta?.updatedAt ?? 0;
export const createdAt = (task: Task): number => task.meta?.createdAt ?? 0;

/** Sorts tasks newest first. The order is the same on every manager. */
export const byAge = (a: Task, b: Task): number => createdAt(b) - createdAt(a) || (a.id < b.id ? 1 : -1);

/**
 * When a task got its status, in ms since the epoch. That time comes from the clock of the task's node, which may be
 * wrong. But it can't be before the managers created the task, or after they stored the status.
 */
export const statusTime = ({ status, meta }: Pick<Task, "status" | "meta">): number =>
  Math.max(Math.min(status?.at ?? 0, meta?.updatedAt || Number.POSITIVE_INFINITY), meta?.createdAt ?? 0);

/** The agent stops the task for a backup, or because its node shuts down. The task gets no connections, but stays assigned to the node. */
export const isWithdrawn = (status: TaskStatus | undefined): boolean =>
  status?.state === TaskState.TASK_STARTING && status.nodeRestarted;

/** A backup stops the task or has stopped it, and it does not serve again yet. Its node starts it by itself. */
export const isStoppedForBackup = (status: TaskStatus | undefined): boolean =>
  status?.restartInfo?.code === "stopped_for_backup" && status.state < TaskState.TASK_RUNNING;

export const hasRun = (task: Task): boolean =>
  observed(task) >= TaskState.TASK_RUNNING || Boolean(task.status?.nodeRestarted || task.status?.restarts);

/** A planned change has stopped the replica for this task, which has not run since. */
export const isPlannedReplacement = (task: Task): boolean =>
  isStoppedForBackup(task.status) || (Boolean(task.holdsBudget || task.replacesRunning) && !hasRun(task));

/** Only so many published ports of a task are watched. */
export const MOST_LISTENERS = 32;

/** The published ports on which the task listens, or else those on which it is expected to. */
export const knownListeners = (task: Task | undefined): PortList | undefined =>
  task?.status?.listening ?? task?.formerListening;

/** The container of a service's task runs, but its health check or its hooks have not succeeded yet. */
export const isStartingUp = (status: TaskStatus | undefined): boolean =>
  status?.state === TaskState.TASK_STARTING &&
  status.pid > 0 &&
  !isWithdrawn(status) &&
  status.health?.state !== HealthState.HEALTH_UNHEALTHY;

/** The task gets connections by the name of its service. Ports in mode ingress and routes lead only to running tasks. */
export const acceptsByName = (task: Task, service: Pick<Service, "acceptsWhileStarting"> | undefined): boolean =>
  isRunning(task) || (service?.acceptsWhileStarting === true && isWanted(task) && isStartingUp(task.status));

/** The task was replaced while its node could not be told, and may still be kept when the node returns. */
export const isRevocable = (task: Task): boolean =>
  task.revocable === true && task.desiredState === TaskState.TASK_SHUTDOWN && !hasEnded(task);

/** The container has exited, and its agent asks whether the managers answer before it reports the end. */
export const hasExited = ({ status }: Task): boolean => status?.state === TaskState.TASK_RUNNING && status.pid === 0;

/** The task runs and has not exited, so another one may be stopped in its favour. */
export const isWorking = (task: Task): boolean => isRunning(task) && !hasExited(task);

/** A revocable task as it was before it was replaced. Other tasks stay the same. */
export const beforeReplacement = (task: Task): Task =>
  isRevocable(task) ? { ...task, desiredState: TaskState.TASK_RUNNING, revocable: undefined } : task;

/** The nodes must stop sending connections to the task. */
export const needsDrain = (task: Task): boolean => (isLeaving(task) && !isRevocable(task)) || isWithdrawn(task.status);

/** The task waits for addresses or a node. */
export const isUnplaced = (task: Task): boolean => observed(task) < TaskState.TASK_ASSIGNED;

/** Whether the task's slot is an identity that lasts. That is not so for containers, jobs and global services. */
export const isReplica = ({ serviceId, slot, fixedNodeId, serviceTraits }: Task): boolean =>
  serviceId !== "" && slot > 0 && fixedNodeId === "" && !serviceTraits?.isJob;

/** Whether the spec chooses an IP address or a MAC address on one of its networks. */
export const hasPinnedAddress = ({ spec }: Pick<Task, "spec">): boolean =>
  spec?.networks.some(({ ipv4, ipv6, mac }) => ipv4.length + ipv6.length > 0 || mac !== "") ?? false;

const NO_NAMES: readonly string[] = [];

/** The names of the services with which a task of this spec never shares a node. */
export const avoidedBy = (spec: TaskSpec | undefined): readonly string[] => spec?.placement?.avoid ?? NO_NAMES;

/** The task was assigned to a node. Ended tasks stay in the node view until they are deleted, for logs and clean-up. */
export const isForAgent = (task: Task): boolean => task.nodeId !== "" && observed(task) >= TaskState.TASK_ASSIGNED;

/** The task has interfaces in its networks, or will get them. */
export const isAttached = (task: Task): boolean => isForAgent(task) && !hasEnded(task);
