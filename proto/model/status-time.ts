import type { Task } from "#proto/gen/types.ts";

/**
 * When a task got its status, in ms since the epoch. That time comes from the clock of the task's node, which may be
 * wrong. But it can't be before the managers created the task, or after they stored the status.
 */
export const statusTime = ({ status, meta }: Pick<Task, "status" | "meta">): number =>
  Math.max(Math.min(status?.at ?? 0, meta?.updatedAt || Number.POSITIVE_INFINITY), meta?.createdAt ?? 0);
