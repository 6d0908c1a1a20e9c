// The tasks of this node. Only the task runner changes them. Networking and volumes, which the runner needs, read them here.
import { type Entry, isAccepted, pidOf } from "#node-agent/tasks/reconcile/entry.ts";
import type { Task, TaskStatus } from "#proto/gen/types.ts";

export const createTaskTable = () => {
  const entries = new Map<string, Entry>();
  return {
    entries,
    pidOf: (taskId: string): number => (entries.has(taskId) ? pidOf(entries.get(taskId)!) : 0),
    statusOf(taskId: string): TaskStatus | undefined {
      const entry = entries.get(taskId);
      return entry !== undefined && isAccepted(entry) ? entry.status : undefined;
    },
    hasEnded: (taskId: string): boolean => entries.get(taskId)?.ended.signal.aborted ?? true,
    holders: (): Task[] => [...entries.values()].filter((e) => e.holdsResources).map((e) => e.task),
  };
};

export type TaskTable = ReturnType<typeof createTaskTable>;
