// A container writes to a new volume only after the managers know of it. Otherwise they could start the next task on another
// node, with an empty volume, if this one is drained or removed soon after its start.

import type { Volumes } from "#node-agent/storage/volumes/volumes.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { volumesOn } from "#proto/model/data.ts";

export const localVolumesOf = (tasks: readonly Task[]): Set<string> => new Set(tasks.flatMap(volumesOn));

/**
 * Opens the volumes, and lets the preparation and the removal of a task with volumes wait for the report of the last change.
 * @param report resolves when the managers have the volume's change, or can't be told in time
 */
export const withReports = <Opened extends Pick<Volumes, "prepare" | "stopping">>(
  report: (name: string) => Promise<void>,
  open: (onChange: (name: string) => void) => Opened,
): Opened => {
  let reported = Promise.resolve();
  const volumes = open((name) => {
    reported = report(name);
  });
  const prepare: Volumes["prepare"] = async (task, ...folders) => {
    const prepared = await volumes.prepare(task, ...folders);
    if (volumesOn(task).length > 0) await reported;
    return prepared;
  };
  const stopping = (task: Task): Promise<void> | undefined => {
    void volumes.stopping(task);
    // Once the task is deleted, only the time of this use tells its volume from an old copy.
    return task.desiredState === TaskState.TASK_REMOVE && localVolumesOf([task]).size > 0 ? reported : undefined;
  };
  return { ...volumes, prepare, stopping };
};
