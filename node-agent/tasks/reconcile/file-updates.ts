// Replaces the secrets and configs with a signal in a container that keeps running, and reports the result. A failure is tried again.
import { TswarmError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import type { Entry } from "#node-agent/tasks/reconcile/entry.ts";
import { replacedFiles } from "#node-agent/tasks/reconcile/shared-files.ts";
import type { StatusContext } from "#node-agent/tasks/reconcile/statuses.ts";
import type { FileReference, FilesStatus, Task } from "#proto/gen/types.ts";
import { hasOtherFiles, signalledSecretIds } from "#proto/model/task-files.ts";

const RETRY_MS = 5_000;

const withSignal = ({ spec }: Task): FileReference[] =>
  [...spec!.container!.secrets, ...spec!.container!.configs].filter(({ signal }) => signal !== "");

const statusOf = (task: Task, error: string): FilesStatus => ({
  specVersion: task.specVersion,
  secretIds: signalledSecretIds(task),
  error,
});

/** For a task whose files have just been written. */
export const writtenFiles = (task: Task): FilesStatus | undefined =>
  withSignal(task).length > 0 ? statusOf(task, "") : undefined;

/** Returns a function that must be called when the task of an entry was replaced. */
export const createFileUpdates = (options: StatusContext): ((entry: Entry, before: Task) => void) => {
  const { runtime, sharedFiles, userNamespaces, statuses, clock, logger, view } = options;
  const retries = new WeakMap<Entry, () => void>();

  const report = (entry: Entry, error: string): void => {
    const files = statusOf(entry.task, error);
    if (!sameData(files, entry.status.files)) statuses.update(entry, { files });
  };

  const fail = (entry: Entry, error: unknown): void => {
    if (!entry.status.files?.error)
      logger.error("failed to replace secrets or configs, retrying", { task: entry.task.id, error });
    report(entry, TswarmError.from(error).message);
    retries.get(entry)?.();
    retries.set(
      entry,
      clock.after(RETRY_MS, () => update(entry, entry.task)),
    );
  };

  const replace = async (entry: Entry, files: readonly FileReference[]): Promise<void> => {
    const { task, container } = entry;
    sharedFiles.write(task, view().files, userNamespaces?.firstIdOf(task.id));
    const signals = container === "running" ? new Set(files.map(({ signal }) => signal)) : [];
    for (const signal of signals) await runtime.signal(task.id, signal);
    if (!hasOtherFiles(entry.task, statusOf(task, ""))) report(entry, "");
  };

  const update = (entry: Entry, before: Task): void => {
    const { task, status, container } = entry;
    if (!["created", "running"].includes(container)) return;
    const isBehind = status.files && (status.files.error !== "" || hasOtherFiles(before, status.files));
    // A saved view has no data, and writing it would keep the former files.
    if (isBehind && view().isSaved) return;
    const files = isBehind ? withSignal(task) : replacedFiles(before, task);
    if (files.length > 0) replace(entry, files).catch((error) => fail(entry, error));
    else if (status.files) report(entry, "");
  };
  return update;
};
