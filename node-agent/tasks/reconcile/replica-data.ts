// Only nodes read images. So a replica reports the paths that its image declares with VOLUME, and the managers give them to its task.

import { fieldError } from "#base/errors.ts";
import { type Entry, isWanted, unknownExit } from "#node-agent/tasks/reconcile/entry.ts";
import type { StatusContext } from "#node-agent/tasks/reconcile/statuses.ts";
import { taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import { type Task, TaskState, type TaskStatus } from "#proto/gen/types.ts";
import { withImageMounts } from "#proto/model/container-volumes.ts";
import {
  dataOf,
  declaredDataPaths,
  imageVolumesFor,
  lackedImageVolumes,
  MOST_IMAGE_VOLUMES,
  withImagePaths,
} from "#proto/model/data.ts";
import { isStandalone } from "#proto/model/task.ts";

/** With the paths in the status, whatever the managers have said. */
const withReportedPaths = (task: Task, status: TaskStatus): Task => {
  const lacked = lackedImageVolumes(task, status);
  return lacked.length === 0 ? task : withImagePaths(task, lacked);
};

/** A standalone container does not wait for the managers. A leader of 0.4.0 gives no paths to a replica. */
export const withOwnPaths = (task: Task, status: TaskStatus): Task => {
  if (isStandalone(task)) return withImageMounts(task, status);
  return task.serviceTraits !== undefined && task.serviceTraits.data === undefined
    ? withReportedPaths(task, status)
    : task;
};

const reportPaths = ({ imageOf, statuses }: StatusContext, entry: Entry): void => {
  const declared = declaredDataPaths(entry.task, imageOf(entry.task)?.config.volumes ?? []);
  const needed = imageVolumesFor(entry.task, declared);
  // A later spec of the service may lack the mount that covers a path now.
  const paths = isStandalone(entry.task) ? needed : [...new Set([...needed, ...declared])];
  if (paths.length === 0 || entry.status.imageVolumes !== undefined) return;
  if (needed.length > MOST_IMAGE_VOLUMES)
    throw fieldError(
      "unsupported",
      "image",
      `it has more than ${MOST_IMAGE_VOLUMES} volumes`,
      "Mount a volume that contains them",
    );
  const isKnown = paths.every((path) => entry.task.serviceTraits?.data?.imageVolumes.includes(path));
  entry.status = { ...entry.status, imageVolumes: { paths } };
  entry.task = withOwnPaths(entry.task, entry.status);
  if (!isKnown) statuses.update(entry, {});
};

/** Resolves when the task has all volumes of its image. Returns false if it should no longer run. */
export const awaitImageVolumes = async (context: StatusContext, entry: Entry): Promise<boolean> => {
  reportPaths(context, entry);
  while (lackedImageVolumes(entry.task, entry.status).length > 0) {
    if (!isWanted(entry) || entry.changes.hasEnded()) return false;
    entry.changes.clear();
    await entry.changes.wait();
  }
  return true;
};

/** Returns false if a volume has the files of another container. */
const recordData = async (context: StatusContext, entry: Entry): Promise<boolean> => {
  // A standalone container gets the volumes of its image when it is started again. They begin with its files.
  if (!isStandalone(entry.task)) reportPaths(context, entry);
  const { dir } = taskPaths(context.tasksDir, entry.task.id);
  const hasAll = await context.volumes.adopt(withReportedPaths(entry.task, entry.status), dir);
  entry.hasUnknownData = false;
  return hasAll;
};

/** Records the data of the containers that an earlier agent has left. Their loops must not have begun. */
export const adoptData = async (context: StatusContext, entries: readonly Entry[]): Promise<void> => {
  const isNew = ({ container }: Entry): number => Number(container === "created");
  for (const entry of entries.filter(({ hasUnknownData }) => hasUnknownData).sort((a, b) => isNew(a) - isNew(b)))
    try {
      if ((await recordData(context, entry)) || !isNew(entry)) continue;
      entry.status = { ...entry.status, state: TaskState.TASK_STARTING };
      entry.container = "exited";
      entry.exit = unknownExit("the container was created without the volumes of its replica");
    } catch (error) {
      context.logger.error("failed to record the data of a container, trying again at its end", {
        task: entry.task.id,
        error,
      });
    }
};

/** Gives volumes the files that a container has in its own folders. It must have ended. Until this succeeds, its files stay. */
export const keepData = async (context: StatusContext, entry: Entry): Promise<void> => {
  const { volumes, rootfs, tasksDir, imageOf } = context;
  if (entry.hasUnknownData) await recordData(context, entry);
  const task = withReportedPaths(entry.task, entry.status);
  const { dir, rootfs: folder } = taskPaths(tasksDir, task.id);
  if (dataOf(task).length === 0) return;
  await volumes.collect(task, dir, async () => {
    // The files must have their plain owners.
    if (task.userNamespace) await rootfs.unmount({ dir: folder });
    const image = imageOf(task);
    if (image !== undefined && !rootfs.isMounted({ dir: folder }))
      rootfs.mount({ image, dir: folder, isDurable: true });
  });
};
