// Adopts the tasks of an earlier agent process. Running containers keep running. Unfinished preparations are undone.
// Containers and files without a usable record stay until a view shows their task, or the managers confirm that there is none.

import type { View } from "#node-agent/cluster/session/view.ts";
import type { ContainerInfo } from "#node-agent/containers/runtime/runtime.ts";
import { type Entry, newEntry, noteLostContainer, unknownExit } from "#node-agent/tasks/reconcile/entry.ts";
import { writtenFiles } from "#node-agent/tasks/reconcile/file-updates.ts";
import type { TaskContext } from "#node-agent/tasks/reconcile/task-context.ts";
import { deleteTask, loadTasks, taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import { isAhead, isRepeatable, newerTask } from "#node-agent/tasks/steps/saved-tasks.ts";
import { type Task, TaskState, TaskStatus } from "#proto/gen/types.ts";
import { isOnlyCreated } from "#proto/model/container.ts";
import { isEnded, isStandalone, isWanted, isWithdrawn } from "#proto/model/task.ts";
import { isVpnClient } from "#proto/model/vpn.ts";

const { TASK_ASSIGNED, TASK_READY, TASK_RUNNING, TASK_STARTING } = TaskState;

export type AdoptionOptions = TaskContext & {
  readonly onAdopted: (entry: Entry) => void;
};

type TasksView = Pick<View, "tasks" | "networks" | "isSaved">;

export type Adoption = {
  /**
   * Corrects the saved view by the records. Returns undefined if it is too old to be used: it would disconnect a running container.
   */
  withRecords(saved: View): View | undefined;
  /** Adopts the tasks without a usable record that the view has. A view of the managers also removes the others. */
  recover(view: TasksView): void;
  /** Whether something of the task is on this node, but `recover` has not adopted it yet. */
  isUnrecorded(taskId: string): boolean;
  /** Returns the adopted entries that can continue with this view, each only once. Without a view: all that still wait. */
  resume(view?: TasksView): Entry[];
  /** Resolves when the removals of `recover` have ended. */
  removed(): Promise<void>;
};

/**
 * Why the task of a service has no container although it should run: it was stopped for a shutdown, or was waiting for a restart.
 * The managers may have replaced it since, so it is treated as after a power loss.
 */
const interruptionOf = ({ task, status, container }: Entry): string | undefined => {
  if (isStandalone(task) || container === "running") return undefined;
  if (isWithdrawn(status)) return "the node was restarted";
  return status.restarts > 0 && status.state < TASK_READY ? "the agent was restarted" : undefined;
};

const entryFor = (task: Task, found: ContainerInfo | undefined, { networking, clock }: AdoptionOptions): Entry => {
  const entry = newEntry(task, clock);
  entry.holdsResources = !isOnlyCreated(task);
  if (found) {
    entry.container = found.state;
    entry.exit = found.exit;
    if (found.state === "running" && entry.status.startedAt === 0)
      entry.status = { ...entry.status, startedAt: entry.status.at };
    // A status from the managers may not have the files yet. Without them, no rotation waits for this container.
    const files = entry.status.files ?? writtenFiles(task);
    if (files !== undefined) entry.status = { ...entry.status, files };
    if (!isEnded(entry.status.state) && task.networkOwner === "") networking.adopt(task);
  }
  const reason = interruptionOf(entry);
  if (reason !== undefined) {
    entry.status = { ...entry.status, state: TASK_STARTING };
    entry.container = "exited";
    entry.exit = unknownExit(reason);
  }
  entry.hasUnknownData = entry.container !== "none" && !isEnded(entry.status.state) && !isStandalone(task);
  return entry;
};

/** The managers may not have heard of the container yet. */
const withContainer = (task: Task, { state, pid }: ContainerInfo): Task => {
  const known = task.status!;
  const least = state === "created" ? TASK_READY : TASK_STARTING;
  return { ...task, status: { ...known, pid, state: Math.max(known.state, least) as TaskState } };
};

/** In a view, the status belongs to the task's run. In a record it may be that of the run before. */
const asAssigned = (task: Task): Task =>
  task.status?.run === task.run
    ? task
    : { ...task, status: TaskStatus.fromPartial({ state: TASK_ASSIGNED, run: task.run }) };

const hasNetworks = (task: Task | undefined, { networks }: TasksView): boolean =>
  task?.attachments.every(({ networkId }) => networks.has(networkId)) ?? false;

/** Without a record, a saved view only counts for tasks that ran. Others may have been started since. */
const isRecoverable = (task: Task | undefined): boolean => task?.status?.state === TASK_RUNNING;

/** Takes over the managers' status if the newest records were lost. Otherwise the task's program could run twice. */
const catchUp = (entry: Entry, task: Task): void => {
  if (entry.container === "running" || !task.status || !isAhead(task.status, entry.status)) return;
  entry.task = task;
  entry.status = task.status;
  entry.recorded = false;
  if (isEnded(task.status.state)) entry.ended.abort();
  else if (entry.ended.signal.aborted) entry.ended = new AbortController();
  noteLostContainer(entry);
};

/** Whether the saved view says enough to go on. A task that seems new may have run already, if its records were lost. */
const mayContinue = ({ task: { id }, status, container }: Entry, saved: TasksView): boolean => {
  const task = saved.tasks.get(id);
  if (task === undefined) return false;
  const isSameRun = task.run === status.run;
  if (!isWanted(task) || (isSameRun && isEnded(status.state))) return true;
  const seemsNew = container === "none" && (!isSameRun || status.state < TASK_STARTING);
  return hasNetworks(task, saved) && (!seemsNew || isRepeatable(task));
};

/** Calls `onAdopted` for each recorded task. */
export const adoptTasks = async (options: AdoptionOptions): Promise<Adoption> => {
  const { tasksDir, runtime, rootfs, sharedFiles, logger, onAdopted } = options;
  const containers = new Map((await runtime.list()).map((c) => [c.id, c]));
  const { tasks, incomplete } = loadTasks(tasksDir);
  const unrecorded = new Set([...containers.keys(), ...incomplete]);
  /** The adopted entries whose loops have not begun. */
  const waiting = new Set<Entry>();
  let removals = Promise.resolve();

  const adopt = (entry: Entry): void => {
    unrecorded.delete(entry.task.id);
    waiting.add(entry);
    onAdopted(entry);
  };
  /** On a read-only disk, for example, the agent must work nevertheless. */
  const logFailure = (id: string) => (error: unknown) =>
    logger.warn("failed to remove what an earlier agent has left", { id, error });
  const remove = async (id: string): Promise<void> => {
    logger.warn("removing container without a task", { id });
    await runtime.remove(id);
    sharedFiles.remove(id);
    await rootfs.unmount({ dir: taskPaths(tasksDir, id).rootfs });
    deleteTask(tasksDir, id);
  };

  for (const task of tasks) {
    const found = containers.get(task.id);
    // The pid is recorded before the start, so the end of this record is missing.
    if (found?.state === "running" && found.pid !== task.status!.pid) continue;
    const isPrepared = task.status!.state >= TASK_READY;
    if (!isPrepared) {
      // The agent ended while it prepared this task, perhaps after it had created the container. Start over.
      await runtime.remove(task.id).catch(logFailure(task.id));
      await rootfs.unmount({ dir: taskPaths(tasksDir, task.id).rootfs });
    }
    adopt(entryFor(task, isPrepared ? found : undefined, options));
  }
  for (const id of unrecorded) logger.warn("record of task is damaged, keeping its container and files", { task: id });

  return {
    isUnrecorded: (taskId) => unrecorded.has(taskId),
    removed: () => removals,
    withRecords(saved) {
      // A task of which nothing is left on this node was removed after the view was saved. VPN clients never have records.
      const merged = new Map([...saved.tasks].filter(([id, task]) => unrecorded.has(id) || isVpnClient(task)));
      for (const { task } of waiting) merged.set(task.id, newerTask(asAssigned(task), saved.tasks.get(task.id)));
      const isCutOff = ({ id, state }: ContainerInfo): boolean =>
        state === "running" &&
        (!hasNetworks(merged.get(id), saved) || (unrecorded.has(id) && !isRecoverable(merged.get(id))));
      if (!containers.values().some(isCutOff)) return { ...saved, tasks: merged };
      logger.warn("saved view is older than the running containers, waiting for the managers");
      return undefined;
    },
    recover(view) {
      for (const id of unrecorded) {
        const task = view.tasks.get(id);
        if (view.isSaved && !isRecoverable(task)) continue;
        if (task === undefined) {
          unrecorded.delete(id);
          removals = removals.then(() => remove(id)).catch(logFailure(id));
          continue;
        }
        const found = containers.get(id);
        adopt({ ...entryFor(found ? withContainer(task, found) : task, found, options), recorded: false });
      }
    },
    resume(view) {
      for (const entry of waiting) {
        const task = view?.tasks.get(entry.task.id);
        if (task !== undefined) catchUp(entry, task);
      }
      const ready = [...waiting].filter((entry) => !view?.isSaved || mayContinue(entry, view));
      for (const entry of ready) waiting.delete(entry);
      return ready;
    },
  };
};
