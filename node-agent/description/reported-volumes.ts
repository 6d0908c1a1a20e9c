// A container writes to a new volume only after the managers know of it. Otherwise they could start the next task on another
// node, with an empty volume, if this one is drained or removed soon after its start.

import type { Volumes } from "#node-agent/volumes/volumes.ts";
import type { Task } from "#proto/gen/types.ts";
import { isLocalVolume } from "#proto/model/task.ts";

export const localVolumesOf = (tasks: readonly Task[]): Set<string> =>
  new Set(tasks.flatMap(({ spec }) => spec?.container?.mounts.filter(isLocalVolume) ?? []).map(({ source }) => source));

/**
 * Opens the volumes, and lets the preparation of a task with volumes wait for the report of the last change.
 * @param report resolves when the managers have the volume's change, or can't be told in time
 */
export const withReports = <Opened extends Pick<Volumes, "prepare">>(
  report: (name: string) => Promise<void>,
  open: (onChange: (name: string) => void) => Opened,
): Opened => {
  let reported = Promise.resolve();
  const volumes = open((name) => {
    reported = report(name);
  });
  const prepare: Volumes["prepare"] = async (task, ...folders) => {
    const prepared = await volumes.prepare(task, ...folders);
    if (task.spec!.container!.mounts.some(isLocalVolume)) await reported;
    return prepared;
  };
  return { ...volumes, prepare };
};
