// Whether a running container has got the new versions of its secrets and configs with a signal.
import type { Task } from "#proto/gen/types.ts";
import { isLive, isRunning } from "./task.ts";

/** Its agent has yet to answer. */
export const awaitsFiles = (task: Task): boolean =>
  task.status?.files !== undefined && task.status.files.specVersion !== task.specVersion && isRunning(task);

export const filesErrorOf = (task: Task): string | undefined => {
  const error = task.status?.files?.error;
  return error && isLive(task) && !awaitsFiles(task) ? `failed to replace its secrets or configs: ${error}` : undefined;
};
