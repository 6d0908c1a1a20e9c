// Runs the tasks of this node. Each task has its own reconcile loop (task-loop.ts), so tasks don't wait for each other.

import { createFairLimiter, type FairLimiter } from "#base/flow-control/fair-limiter.ts";
import { createTopic } from "#base/topic.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import type { ContainerSpec, Runtime } from "#node-agent/containers/runtime/runtime.ts";
import type { Counters } from "#node-agent/containers/usage/counters.ts";
import { withPresentAddresses } from "#node-agent/network/lan/lan-addresses.ts";
import { realRootfs } from "#node-agent/storage/images/rootfs.ts";
import { endDebugContainer } from "#node-agent/tasks/debug/clean-up.ts";
import { createActions } from "#node-agent/tasks/reconcile/actions.ts";
import { type Adoption, adoptTasks } from "#node-agent/tasks/reconcile/adoption.ts";
import { createAttachments } from "#node-agent/tasks/reconcile/attachments.ts";
import { createClients } from "#node-agent/tasks/reconcile/clients.ts";
import { type ContainerRequests, createContainerRequests } from "#node-agent/tasks/reconcile/container-requests.ts";
import { containerSockets } from "#node-agent/tasks/reconcile/container-sockets.ts";
import {
  containerNamed,
  type Entry,
  isAccepted,
  isOutdated,
  isWanted,
  newEntry,
  pidOf,
  shouldRun,
} from "#node-agent/tasks/reconcile/entry.ts";
import { createNamespaceOwners } from "#node-agent/tasks/reconcile/namespace-owners.ts";
import { createOpenFiles, type OpenFiles } from "#node-agent/tasks/reconcile/open-files.ts";
import { createPreparation, resolveImage } from "#node-agent/tasks/reconcile/preparation.ts";
import { adoptData, withOwnPaths } from "#node-agent/tasks/reconcile/replica-data.ts";
import {
  createRestingVolumes,
  isWithdrawnForBackup,
  type RestingVolumes,
} from "#node-agent/tasks/reconcile/resting-volumes.ts";
import { createRunningChanges } from "#node-agent/tasks/reconcile/running-changes.ts";
import { createStatuses, type Statuses } from "#node-agent/tasks/reconcile/statuses.ts";
import { stopContainers } from "#node-agent/tasks/reconcile/stop-containers.ts";
import type { AssignedView, TaskContext } from "#node-agent/tasks/reconcile/task-context.ts";
import { deleteTask, saveTask, taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import { createTaskLoop } from "#node-agent/tasks/reconcile/task-loop.ts";
import type { TaskTable } from "#node-agent/tasks/reconcile/task-table.ts";
import { hookError } from "#node-agent/tasks/steps/hooks.ts";
import type { TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import type { HealthLog } from "#proto/gen/node.ts";
import { type Task, TaskState, type TaskStatus } from "#proto/gen/types.ts";
import { isDebugContainer } from "#proto/model/container.ts";
import { hasEnded, isEnded } from "#proto/model/task.ts";
import { errorFields, taskError } from "#proto/model/task-error.ts";

/** Creating and starting containers is limited by the CPU. More at a time would only need more memory. */
const MAX_CONCURRENT_STARTS = 4;

export type RunnerTask = {
  readonly task: Task;
  readonly logPath: string;
  /** The container's first process, or 0. */
  readonly pid: number;
  /** Aborted when the task has ended and its log is complete. */
  readonly ended: AbortSignal;
  /** What its container had used when it ended. Undefined for standalone containers. */
  readonly used?: Counters | undefined;
  /** Why the agent has stopped the container after its start. */
  readonly hookError?: string | undefined;
  /** The container is frozen for a backup. */
  readonly isHeld?: boolean | undefined;
};

export type TaskRunner = Pick<Adoption, "withRecords" | "recover"> & {
  /** Sets the tasks of this node. Stops and removes all others, unless the view is a saved one. */
  assign(view: AssignedView): void;
  /** Reports the addresses that a task has from the LAN, and problems with them. Updates its /etc/hosts. */
  addressesChanged(taskId: string): void;
  /** The status of each assigned task that this node has accepted. */
  statuses(): TaskStatusUpdate[];
  /** The one of `statuses` that belongs to this task. */
  statusOf(taskId: string): TaskStatusUpdate | undefined;
  get(taskId: string): RunnerTask | undefined;
  /** Calls back when the status or the networks of a task have changed, until the returned function is called. */
  watch(onChange: (taskId: string) => void): () => void;
  /** The id of the task with this id, or of the standalone container with this name, if this node has it. */
  idOf(ref: string): string | undefined;
  healthLog(taskId: string): HealthLog | undefined;
  /** Opens the files of a container, which need not run. Throws `not_found` if the task or its image is not on this node. */
  openFiles(taskId: string): Promise<OpenFiles>;
  readonly requests: ContainerRequests;
  readonly restVolume: RestingVolumes["begin"];
  /** The number of connections that were still open when their task was stopped, since the agent's start. */
  readonly interruptedConnections: () => number;
  /** The number of running containers. */
  readonly running: () => number;
  /** The tasks that hold resources of this node, such as volumes. */
  readonly holders: () => Task[];
  /** Stops and removes all tasks. */
  removeAll(): Promise<void>;
  /** Stops all containers in order, because the node shuts down. The tasks stay, and continue with the next agent. */
  shutDown(): Promise<void>;
  /** Ends the loops. The containers keep running. */
  close(): void;
};

const DEFAULTS = { rootfs: realRootfs, sockets: containerSockets, save: saveTask };

export type TaskRunnerOptions = Omit<TaskContext, keyof typeof DEFAULTS | "entries" | "view" | "imageOf"> &
  Partial<typeof DEFAULTS> & { readonly table: TaskTable };

const runnerTask = (entry: Entry, tasksDir: string): RunnerTask => {
  const { task, ended, used, status, isHeld } = entry;
  const logPath = taskPaths(tasksDir, task.id).log;
  const failed = hookError("post_start", status.postStart)?.text;
  return { task, pid: pidOf(entry), logPath, ended: ended.signal, used, hookError: failed, isHeld };
};

const imageIn = (images: TaskContext["images"]) => (task: Task) => resolveImage(images, task.spec!.container!);

/** Creates containers when it is their turn. */
const createInTurn = (limiter: FairLimiter, runtime: Runtime) => (entry: Entry, spec: ContainerSpec) =>
  limiter.run(entry.task.serviceId || entry.task.id, async () =>
    // The service may have been removed while the task was waiting.
    isWanted(entry) ? runtime.create(spec) : undefined,
  );

/** The log of a container that is restarted is still being forwarded. */
const forwardOnce = ({ logForwarder, tasksDir }: TaskRunnerOptions) => {
  const runs = new WeakSet<AbortController>();
  return (entry: Entry): void => {
    if (!runs.has(entry.ended)) logForwarder.forward(runnerTask(entry, tasksDir));
    runs.add(entry.ended);
  };
};

/** A power loss can destroy the newest records. The managers would ignore all statuses with fewer restarts than they know. */
const catchUpRestarts = (entry: Entry): boolean => {
  const known = entry.task.status;
  if (known?.run !== entry.status.run || known.restarts <= entry.status.restarts) return false;
  entry.status = { ...entry.status, restarts: known.restarts };
  return true;
};

/** The status with which the leader has withdrawn a running task for a backup, if the node has not taken it over yet. */
const backupRequestOf = ({ task, status, container }: Entry): Partial<TaskStatus> | undefined => {
  const known = task.status;
  if (container !== "running" || !known || known.restarts <= status.restarts || !isWithdrawnForBackup(known))
    return undefined;
  const { state, at, message, nodeRestarted, restarts, restartReason, restartInfo } = known;
  return { state, at, message, nodeRestarted, restarts, restartReason, restartInfo };
};

/** Whether the next step of a task depends on no other part of the view. */
const isSteady = (entry: Entry): boolean =>
  shouldRun(entry) &&
  entry.container === "running" &&
  entry.status.state === TaskState.TASK_RUNNING &&
  entry.shutdown === undefined &&
  !isOutdated(entry);

/** Returns a function that gives an entry what a view says about its task. */
const followView =
  (
    { networking, report }: TaskRunnerOptions,
    statuses: Statuses,
    resting: RestingVolumes,
    update: (entry: Entry, task: Task) => void,
    onConnected: (taskId: string) => void,
  ) =>
  (entry: Entry, view: AssignedView): void => {
    const task = view.tasks.get(entry.task.id);
    if (task === undefined && view.isSaved) return;
    const isUnaffected = task === entry.task && isSteady(entry);
    const wasToRun = shouldRun(entry);
    const isBack = task !== undefined && !entry.assigned;
    entry.assigned = task !== undefined;
    const networks = entry.task.attachments.length;
    if (task) update(entry, withOwnPaths(withPresentAddresses(task, networking.lanAddresses(task.id)), entry.status));
    if (entry.task.attachments.length !== networks) onConnected(entry.task.id);
    // Otherwise the next agent could restart the task by an older view.
    if (wasToRun && !shouldRun(entry) && !isEnded(entry.status.state)) statuses.tryToRecord(entry);
    const withdrawn = resting.keepsStopped(entry) && backupRequestOf(entry);
    if (withdrawn) statuses.update(entry, withdrawn);
    // The states that a task has while it is not assigned are not reported.
    if (catchUpRestarts(entry) || isBack) report(statuses.updateOf(entry));
    if (!isUnaffected) entry.changes.notify();
  };

const followAddresses =
  ({ entries, networking, report }: TaskContext, statuses: Statuses, update: (entry: Entry, task: Task) => void) =>
  (taskId: string): void => {
    const entry = entries.get(taskId);
    if (entry === undefined || isEnded(entry.status.state)) return;
    update(entry, withPresentAddresses(entry.task, networking.lanAddresses(taskId)));
    const problem = networking.lanProblem(taskId);
    const error = problem === "" ? undefined : taskError("no_address", {}, problem);
    if (entry.status.state === TaskState.TASK_RUNNING) entry.status = { ...entry.status, ...errorFields(error) };
    if (isAccepted(entry)) report(statuses.updateOf(entry));
  };

/** An adopted debug container has lost its client with the earlier agent. */
const endIfDebugging = ({ runtime, logger }: TaskRunnerOptions, { task, container, status }: Entry): void => {
  if (container !== "running" || !isDebugContainer(task)) return;
  endDebugContainer(runtime, task.id, status.pid).catch((error) =>
    logger.warn("failed to end a debug container", { task: task.id, error }),
  );
};

/** The parts of the runner that only read. */
const readersOf = ({ entries, holders }: TaskTable, tasksDir: string, { updateOf }: Statuses) =>
  ({
    statuses: () => [...entries.values()].filter(isAccepted).map(updateOf),
    statusOf(taskId) {
      const entry = entries.get(taskId);
      return entry !== undefined && isAccepted(entry) ? { ...updateOf(entry), status: entry.status } : undefined;
    },
    get: (taskId) => (entries.has(taskId) ? runnerTask(entries.get(taskId)!, tasksDir) : undefined),
    idOf: (ref) => (entries.has(ref) ? ref : containerNamed(entries.values(), ref)?.task.id),
    healthLog: (taskId) => entries.get(taskId)?.healthLog,
    running: () => [...entries.values()].filter((e) => e.container === "running").length,
    holders,
  }) satisfies Partial<TaskRunner>;

/** Adopts the tasks of an earlier agent process. Their loops start with a call of `assign`. */
export const startTaskRunner = async (given: TaskRunnerOptions): Promise<TaskRunner> => {
  const { entries } = given.table;
  let view: AssignedView = emptyView;
  const options = { ...DEFAULTS, ...given, entries, view: () => view, imageOf: imageIn(given.images) };
  const { tasksDir, runtime, clock } = options;
  let isShuttingDown = false;
  let whenIdle = (): void => {};

  const limiter = createFairLimiter(MAX_CONCURRENT_STARTS, clock);
  const forwardLog = forwardOnce(options);
  const attachments = createAttachments(runtime, clock, (taskId) => entries.get(taskId)?.changes.notify());
  const owners = createNamespaceOwners(entries);
  const watchers = createTopic<string>();
  watchers.subscribe(owners.statusChanged);
  const statuses = createStatuses({
    ...options,
    pendingStarts: limiter.pending,
    onChange: watchers.publish,
    onEnded(task, status) {
      // A task that was waiting for its restart has nothing else to release.
      if (!entries.get(task.id)?.holdsResources) options.sharedFiles.remove(task.id);
      attachments.ended(task, status);
    },
  });
  const preparation = createPreparation({ ...options, owners, create: createInTurn(limiter, runtime), statuses });
  const clients = createClients({ ...options, statuses });
  const actions = createActions({
    ...options,
    preparation,
    clients,
    statuses,
    attachments,
    // Starts take precedence over creations. Otherwise no task of a large service would run until all containers were
    // created.
    async start(taskId) {
      const startedAt = await limiter.runFirst(async () => {
        const now = clock.now();
        await runtime.start(taskId);
        return now;
      });
      forwardLog(entries.get(taskId)!);
      return startedAt;
    },
    forget(task) {
      deleteTask(tasksDir, task.id);
      attachments.removed(task.id);
      entries.delete(task.id);
      options.onRemoved(task);
      if (entries.size === 0) whenIdle();
    },
  });
  const update = createRunningChanges({ ...options, statuses });
  const resting = createRestingVolumes(entries, options.volumes);
  const follow = followView(options, statuses, resting, update, watchers.publish);
  const run = createTaskLoop({ ...options, statuses, actions, attachments, resting });

  const onAdopted = (entry: Entry): void => {
    entries.set(entry.task.id, entry);
    if (entry.container === "running") actions.watch(entry);
    endIfDebugging(options, entry);
    // A container that has ended meanwhile may have output that was not forwarded yet.
    if (!isEnded(entry.status.state) && ["running", "exited"].includes(entry.container)) forwardLog(entry);
    if (isShuttingDown) entry.shutdown = "waiting";
  };
  const adoption = await adoptTasks({ ...options, onAdopted });
  await adoptData({ ...options, statuses }, [...entries.values()]);

  const assign = (next: AssignedView): void => {
    view = next;
    adoption.recover(view);
    const resumed = adoption.resume(view);
    for (const entry of entries.values()) follow(entry, view);
    for (const entry of resumed) void run(entry);
    for (const [id, task] of view.tasks) {
      // The control plane knows that the task has ended, and this node has already removed its record.
      if (entries.has(id) || hasEnded(task)) continue;
      if (adoption.isUnrecorded(id)) continue;
      const entry = newEntry(task, clock);
      if (isShuttingDown) entry.shutdown = "waiting";
      entries.set(id, entry);
      void run(entry);
    }
  };

  return {
    assign,
    withRecords: adoption.withRecords,
    recover: adoption.recover,
    requests: createContainerRequests({ ...options, attachments, statuses }),
    restVolume: resting.begin,
    watch: watchers.subscribe,
    interruptedConnections: clients.interrupted,
    addressesChanged: followAddresses(options, statuses, update),
    ...readersOf(given.table, tasksDir, statuses),
    openFiles: createOpenFiles({ ...options, mountImages: preparation.mountImages }),
    async removeAll() {
      assign(emptyView);
      if (entries.size > 0) await new Promise<void>((resolve) => (whenIdle = resolve));
      await adoption.removed();
    },
    shutDown() {
      isShuttingDown = true;
      const stopped = stopContainers(entries);
      for (const entry of adoption.resume()) void run(entry);
      return stopped;
    },
    close() {
      statuses.close();
      actions.close();
      for (const entry of entries.values()) entry.changes.end();
      options.logForwarder.close();
      runtime.close();
    },
  };
};
