// Applies those changes of a task that its container takes over while it runs: other networks, which change /etc/hosts, new
// versions of secrets and configs with a signal, and limits.
import { isDeepStrictEqual } from "node:util";
import { limitsOf } from "#node-agent/tasks/reconcile/container-spec.ts";
import type { Entry } from "#node-agent/tasks/reconcile/entry.ts";
import { rewriteHosts } from "#node-agent/tasks/reconcile/etc-files.ts";
import { createFileUpdates } from "#node-agent/tasks/reconcile/file-updates.ts";
import type { StatusContext } from "#node-agent/tasks/reconcile/statuses.ts";
import { taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import type { Task } from "#proto/gen/types.ts";

/** Returns a function that replaces the task of an entry. */
export const createRunningChanges = (options: StatusContext) => {
  const { tasksDir, runtime, statuses, logger, imageOf } = options;
  const updateFiles = createFileUpdates(options);

  const updateHosts = ({ task, container, netns }: Entry, before: Task): boolean => {
    const runs = container === "running" && netns !== "host";
    if (!runs || isDeepStrictEqual(before.attachments, task.attachments)) return false;
    try {
      rewriteHosts(taskPaths(tasksDir, task.id), before, task);
    } catch (error) {
      logger.error("failed to update /etc/hosts", { task: task.id, error });
    }
    return true;
  };

  const updateLimits = ({ task, container }: Entry, before: Task): boolean => {
    if (container !== "running" || isDeepStrictEqual(limitsOf(task), limitsOf(before))) return false;
    runtime
      .limit(task.id, limitsOf(task, imageOf(task)?.config))
      .catch((error) => logger.error("failed to change the limits of a container", { task: task.id, error }));
    return true;
  };

  return (entry: Entry, task: Task): void => {
    const before = entry.task;
    if (task === before) return;
    entry.task = task;
    updateFiles(entry, before);
    const changes = [updateHosts(entry, before), updateLimits(entry, before)];
    if (changes.includes(true)) statuses.tryToRecord(entry);
  };
};
