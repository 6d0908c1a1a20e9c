// Whether a running container has got the new versions of its secrets and configs with a signal.
import type { FilesStatus, Task } from "#proto/gen/types.ts";
import { isLive, isRunning } from "./task.ts";

export const signalledSecretIds = ({ spec }: Task): string[] =>
  spec!.container!.secrets.flatMap(({ id, signal }) => (signal === "" ? [] : id));

/** Whether the task has other files than those of this status. An agent of 0.4.0 names no secrets. */
export const hasOtherFiles = (task: Task, { specVersion, secretIds }: FilesStatus): boolean =>
  specVersion !== task.specVersion || secretIds.some((id) => !signalledSecretIds(task).includes(id));

/** Its agent has yet to answer. */
export const awaitsFiles = (task: Task): boolean =>
  task.status?.files !== undefined && hasOtherFiles(task, task.status.files) && isRunning(task);

export const filesErrorOf = (task: Task): string | undefined => {
  const error = task.status?.files?.error;
  return error && isLive(task) && !awaitsFiles(task) ? `failed to replace its secrets or configs: ${error}` : undefined;
};
