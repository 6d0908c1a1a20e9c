// A container writes to a new volume only after the managers know of it. Otherwise they could start the next task on another
// node, with an empty volume, if this one is drained or removed soon after its start.
import type { Volumes } from "#node-agent/volumes/volumes.ts";
import { isLocalVolume } from "#proto/model/task.ts";

/**
 * Opens the volumes, and lets the preparation of a task with volumes wait for the report of the last change.
 * @param report resolves when the managers have the node's description, or can't be told in time
 */
export const withReports = <Opened extends Pick<Volumes, "prepare">>(
  report: () => Promise<void>,
  open: (onChange: () => void) => Opened,
): Opened => {
  let reported = Promise.resolve();
  const volumes = open(() => {
    reported = report();
  });
  const prepare: Volumes["prepare"] = async (task, ...folders) => {
    const prepared = await volumes.prepare(task, ...folders);
    if (task.spec!.container!.mounts.some(isLocalVolume)) await reported;
    return prepared;
  };
  return { ...volumes, prepare };
};
