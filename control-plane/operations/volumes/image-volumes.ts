// Only nodes read images. So a replica reports the paths of its image's VOLUMEs, and waits until its task has them.

import { fencesIn } from "#control-plane/scheduler/fences.ts";
import { MISPLACED } from "#control-plane/scheduler/volumes.ts";
import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { withImageMounts } from "#proto/model/container-volumes.ts";
import { lackedImageVolumes, volumesOn, withImagePaths, withPaths } from "#proto/model/data.ts";
import { isJob } from "#proto/model/service.ts";
import { hasEnded, isReplica, isStandalone, isWanted, observed } from "#proto/model/task.ts";

/** Whether the scheduler must decide again, because the volume is from an earlier service of this name. */
const isElsewhere = (tx: ReadTx, name: string, nodeId: string): boolean =>
  volumesBy(tx, volumeKey.name(name)).some((record) => record.nodeId !== nodeId) ||
  fencesIn(tx).some(({ volumes }) => volumes.includes(name));

/** Gives the service the paths in the task's status. Returns the task with them, or stopped if its node has the wrong files. */
export const withImageVolumes = (tx: Tx, task: Task): Task => {
  if (isStandalone(task)) return withImageMounts(task, task.status);
  const reported = task.status?.imageVolumes?.paths;
  const service = reported === undefined || hasEnded(task) ? undefined : tx.get("service", task.serviceId);
  if (reported === undefined || service === undefined) return task;
  if (!reported.every((path) => service.data?.imageVolumes.includes(path)))
    tx.put("service", { ...service, data: withPaths(service.data, reported) });

  const paths = lackedImageVolumes(task, task.status);
  if (paths.length === 0) return task;
  const serviceTraits = task.serviceTraits ?? { isJob: isJob(service.spec), dependsOn: [] };
  const amended = withImagePaths({ ...task, serviceTraits }, paths);
  const isWaiting = isReplica(task) && observed(task) < TaskState.TASK_READY && task.status!.restarts === 0;
  const added = volumesOn(amended).filter((name) => !volumesOn(task).includes(name));
  if (!isWaiting || !added.some((name) => isElsewhere(tx, name, task.nodeId))) return amended;
  return isWanted(task) ? { ...task, desiredState: TaskState.TASK_REMOVE, stopReason: MISPLACED } : task;
};
