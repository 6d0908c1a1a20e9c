// Performs the actions that `tasks/steps/step.ts` chooses for a task.

import { TswarmError } from "#base/errors.ts";
import type { ExitStatus } from "#node-agent/containers/runtime/runtime.ts";
import { removeDebugImage } from "#node-agent/tasks/debug/clean-up.ts";
import type { Attachments } from "#node-agent/tasks/reconcile/attachments.ts";
import type { createClients } from "#node-agent/tasks/reconcile/clients.ts";
import { beginRun, type Entry, withOwnStatus } from "#node-agent/tasks/reconcile/entry.ts";
import { createHealthChecks } from "#node-agent/tasks/reconcile/health-checks.ts";
import { createHooks } from "#node-agent/tasks/reconcile/hooks.ts";
import { createListeners } from "#node-agent/tasks/reconcile/listeners.ts";
import { createOomReports } from "#node-agent/tasks/reconcile/oom-reports.ts";
import type { Preparation } from "#node-agent/tasks/reconcile/preparation.ts";
import { createRestarts } from "#node-agent/tasks/reconcile/restarts.ts";
import { waitForVolumes } from "#node-agent/tasks/reconcile/shared-volumes.ts";
import type { StatusContext } from "#node-agent/tasks/reconcile/statuses.ts";
import { taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import type { Action } from "#node-agent/tasks/steps/step.ts";
import type { Task } from "#proto/gen/types.ts";
import { isDebugContainer } from "#proto/model/container.ts";
import { volumesRemovedWith } from "#proto/model/container-volumes.ts";
import { imageLabelWarning } from "#specs/policy/labels.ts";

const DEFAULT_GRACE_MS = 10_000;
/** How long a container waits for the client that has started it and wants all of its output. */
const ATTACH_LIMIT_MS = 10_000;

export type ActionsOptions = StatusContext & {
  readonly preparation: Preparation;
  readonly clients: ReturnType<typeof createClients>;
  /** Starts the container. May wait for other starts to finish. Returns the time, which precedes all output of the process. */
  readonly start: (taskId: string) => Promise<number>;
  /** Removes the task and its record. */
  readonly forget: (task: Task) => void;
  readonly attachments: Pick<Attachments, "connect" | "isAwaited">;
};

export type Actions = {
  perform(entry: Entry, action: Action): Promise<void>;
  /** Checks the health of a running container, runs its hooks, and updates the entry when it ends. */
  watch(entry: Entry): void;
  /** Ends all health checks and hooks. */
  close(): void;
};

export const createActions = (options: ActionsOptions): Actions => {
  const { runtime, images, imageOf, volumes, preparation, clients, attachments, clock, logger, start, forget } =
    options;

  const healthChecks = createHealthChecks(options);
  const hooks = createHooks(options);
  const listeners = createListeners(options);
  const oomReports = createOomReports(options);
  const watchers = [oomReports, healthChecks, listeners, hooks];
  const { ask, withdraw, restart } = createRestarts(options);

  const stop = async (entry: Entry): Promise<ExitStatus> => {
    const { task } = entry;
    const graceMs = task.stop?.graceMs ?? task.spec!.container!.stopGraceMs ?? DEFAULT_GRACE_MS;
    const leftMs = await hooks.beforeStop(entry, graceMs);
    return runtime.stop(task.id, leftMs, task.stop?.signal);
  };

  /** The record of the task still exists, so an agent that ends meanwhile does it again. */
  const removeVolumes = async (task: Task): Promise<void> => {
    const others = (): Task[] =>
      [...options.entries.values()].flatMap((other) => (other.task.id === task.id ? [] : withOwnStatus(other)));
    for (const name of volumesRemovedWith(task, others))
      await volumes.remove(name).catch((error) => {
        if (TswarmError.from(error).code !== "not_found") logger.warn("failed to remove a volume", { name, error });
      });
  };

  const watch = (entry: Entry): void => {
    healthChecks.start(entry);
    listeners.start(entry);
    hooks.afterStart(entry);
    runtime.wait(entry.task.id, oomReports.start(entry)).then(
      (exit) => {
        for (const watcher of watchers) watcher.stop(entry);
        entry.container = "exited";
        entry.exit = exit;
        // The task's status only changes after the managers were asked, which can take seconds.
        options.networking.taskChanged(entry.task.id);
        entry.changes.notify();
      },
      (error) => {
        if (entry.container !== "none") logger.error("failed to wait for container", { task: entry.task.id, error });
      },
    );
  };

  return {
    watch,
    close() {
      for (const watcher of watchers) watcher.close();
    },
    async perform(entry, action) {
      switch (action) {
        case "none":
          return;
        case "prepare":
          entry.exit = undefined;
          entry.status = { ...entry.status, exitCode: 0 };
          await preparation.prepare(entry);
          if (entry.task.awaitAttach) entry.waitUntil = clock.monotonic() + ATTACH_LIMIT_MS;
          return;
        case "start": {
          const sharing = await waitForVolumes(entry, options.entries, runtime);
          await volumes.starting(entry.task, taskPaths(options.tasksDir, entry.task.id).dir);
          const ofLabels = imageLabelWarning(imageOf(entry.task)?.config.labels, entry.task.spec!);
          const warning = [entry.status.warning ?? sharing, ofLabels].filter(Boolean).join("; ") || undefined;
          if (warning !== undefined) logger.warn("task starts with a warning", { task: entry.task.id, warning });
          if (isDebugContainer(entry.task) && !attachments.isAwaited(entry.task.id))
            throw new TswarmError("cancelled", "the client of the debug container has gone");
          attachments.connect(entry.task.id);
          const startedAt = await start(entry.task.id);
          entry.container = "running";
          entry.status = { ...entry.status, startedAt, warning };
          watch(entry);
          return entry.awaitsListener ? undefined : clients.waitUntilListening(entry);
        }
        case "drain":
          return clients.drain(entry);
        case "stop": {
          // A node that was removed from the cluster stops its tasks too, but others may have newer files by then.
          const recorded = entry.assigned ? volumes.stopping(entry.task) : undefined;
          entry.exit = await stop(entry);
          entry.container = "exited";
          if (entry.shutdown === "due") entry.shutdown = "stopped";
          return recorded;
        }
        case "ask":
          return ask(entry);
        case "withdraw":
          return withdraw(entry);
        case "restart":
          return restart(entry);
        case "begin":
          return beginRun(entry);
        case "release":
          return preparation.release(entry);
        case "forget":
          await preparation.removeFiles(entry);
          await removeVolumes(entry.task);
          await removeDebugImage(images, entry.task).catch((error) =>
            logger.warn("failed to remove a debug image", { error }),
          );
          // The task has left the node view before, so its images may have been removed while they were mounted.
          images.removeOrphanedLayers().catch((error) => logger.warn("failed to remove unused layers", { error }));
          return forget(entry.task);
      }
    },
  };
};
