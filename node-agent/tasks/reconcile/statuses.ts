// Records the status of each task on disk, and then reports it to the managers. Running tasks keep running when the
// disk is full.

import type { CodedText } from "#base/coded-text.ts";
import { TswarmError } from "#base/errors.ts";
import type { Entry } from "#node-agent/tasks/reconcile/entry.ts";
import type { TaskContext } from "#node-agent/tasks/reconcile/task-context.ts";
import { checkRecordsWritable } from "#node-agent/tasks/reconcile/task-files.ts";
import type { TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import { HealthState, type Task, TaskState, type TaskStatus } from "#proto/gen/types.ts";
import { isUp } from "#proto/model/container.ts";
import { withoutArguments } from "#proto/model/hide-arguments.ts";
import { isEnded, isStandalone } from "#proto/model/task.ts";
import { errorFields } from "#proto/model/task-error.ts";

export type StatusesOptions = TaskContext & {
  /** The number of containers that are being created or started, or wait for that. */
  readonly pendingStarts: () => number;
  /** Called when the status of a task has changed. */
  readonly onChange: (taskId: string) => void;
  /** Called when a task has ended, with its final status. */
  readonly onEnded: (task: Task, status: TaskStatus) => void;
};

export type Statuses = {
  /** Writes the entry's status to disk. Throws `unavailable` when that fails. */
  record(entry: Entry): void;
  /**
   * Like `record`, but does not throw. The task's loop writes the record later. For states that the task already has.
   */
  tryToRecord(entry: Entry): void;
  /** What the managers should know of the task. */
  updateOf(entry: Entry): TaskStatusUpdate;
  /** Sets the task's state, records it and reports it. */
  set(entry: Entry, state: TaskState, message: string, error?: CodedText): void;
  /** Changes the status of a task that stays in its state, records it and reports it. */
  update(entry: Entry, change: Partial<Omit<TaskStatus, "state">>): void;
  /** The same for the results of health checks and hooks. Wakes the task's loop too. */
  setResults(entry: Entry, results: Partial<Pick<TaskStatus, "health" | "postStart" | "preStop">>): void;
  close(): void;
};

/** For the parts of the task runner that report statuses. */
export type StatusContext = TaskContext & { readonly statuses: Statuses };

/** For faults that may repeat as long as a container runs. Each report is a write to the replicated log. */
export const FAULT_PAUSES = { firstMs: 10_000, longestMs: 300_000 } as const;

/** The report of the last start has no delay, and takes the others along. */
const DELAY_PER_START_MS = 100;
const MAX_DELAY_MS = 500;

/** Most containers run after this time, so the managers never get the states before that. */
const PASSING_DELAY_MS = 200;

/** Whether a task is in a state that it leaves by itself, and for which no client waits. */
const isPassing = ({ task, status }: Entry): boolean =>
  status.state < Math.min(task.desiredState, TaskState.TASK_RUNNING) &&
  status.error === "" &&
  !isUp({ ...task, status });

/**
 * Each message with statuses is an entry in the replicated log, and leads to a new view for many nodes. So the progress
 * of services is reported in larger steps while other containers start. Nothing is delayed that needs a reaction.
 */
const reportDelayMs = (entry: Entry, pendingStarts: number): number => {
  const { task, status } = entry;
  if (isStandalone(task)) return isPassing(entry) ? PASSING_DELAY_MS : 0;
  if (isEnded(status.state) || status.health?.state === HealthState.HEALTH_UNHEALTHY) return 0;
  const delayMs = Math.min(pendingStarts * DELAY_PER_START_MS, MAX_DELAY_MS);
  return isPassing(entry) ? Math.max(delayMs, PASSING_DELAY_MS) : delayMs;
};

/** The value of `nodeRestarted` for a task in `state`. */
const isEndedByNode = ({ exit, shutdown }: Entry, state: TaskState): boolean => {
  if (shutdown === "stopped") return true;
  // A container that ends on its own meanwhile has its usual result.
  if (shutdown === "due" && !isEnded(state)) return true;
  return exit?.nodeRestarted ?? false;
};

/** The task of a service stays RUNNING until it is clear who restarts it. Without a pid, the managers don't rely on it. */
const reportedStatus = ({ task, status, container }: Entry): TaskStatus =>
  container === "exited" && status.state === TaskState.TASK_RUNNING && !isStandalone(task)
    ? { ...status, pid: 0 }
    : status;

export const createStatuses = (options: StatusesOptions): Statuses => {
  const { tasksDir, save, clock, logger, supervisor, networking, report, pendingStarts, onChange, onEnded } = options;
  let onFailure = (_: unknown): void => {};
  /**
   * A component that fails when a record can't be written. The supervisor restarts it, which succeeds once the disk is
   * writable.
   */
  const records = supervisor.keep(
    "task records",
    (signal) =>
      new Promise((resolve, reject) => {
        checkRecordsWritable(tasksDir, save);
        onFailure = reject;
        signal.addEventListener("abort", () => resolve());
      }),
  );

  const record = (entry: Entry): void => {
    entry.recorded = false;
    try {
      const desiredState = entry.assigned ? entry.task.desiredState : TaskState.TASK_SHUTDOWN;
      save(tasksDir, { ...entry.task, desiredState, status: entry.status });
    } catch (cause) {
      onFailure(cause);
      const { message } = TswarmError.from(cause);
      throw new TswarmError("unavailable", `failed to record the task in ${tasksDir}: ${message}`, { cause });
    }
    entry.recorded = true;
  };

  const tryToRecord = (entry: Entry): void => {
    const isFirst = entry.recorded;
    try {
      record(entry);
    } catch (error) {
      if (isFirst) logger.warn("failed to record task status, retrying", { task: entry.task.id, error });
    }
  };

  const updateOf = (entry: Entry): TaskStatusUpdate => ({
    taskId: entry.task.id,
    status: withoutArguments(reportedStatus(entry), entry.task.spec),
    addresses: networking.lanAddresses(entry.task.id),
  });

  const update = (entry: Entry, change: Partial<TaskStatus>): void => {
    entry.status = { ...entry.status, ...change };
    tryToRecord(entry);
    if (entry.assigned) report(updateOf(entry), reportDelayMs(entry, pendingStarts()));
    onChange(entry.task.id);
  };

  return {
    updateOf,
    record,
    tryToRecord,
    update,
    set(entry, state, message, error) {
      update(entry, {
        state,
        message,
        ...errorFields(error),
        // The container may have ended earlier, while no agent was running.
        at: (isEnded(state) && entry.exit?.at) || clock.now(),
        exitCode: entry.exit?.code ?? entry.status.exitCode,
        nodeRestarted: isEndedByNode(entry, state),
        containerId: entry.task.id,
        paused: false,
        draining: undefined,
        transfer: undefined,
      });
      if (!isEnded(state)) return;
      entry.ended.abort();
      onEnded(entry.task, entry.status);
    },
    setResults(entry, results) {
      update(entry, results);
      entry.changes.notify();
    },
    close: () => void records.stop(),
  };
};
