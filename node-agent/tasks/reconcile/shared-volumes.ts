// Keeps two tasks of a service from writing to one volume unnoticed.

import type { Runtime } from "#node-agent/containers/runtime/runtime.ts";
import { type Entry, isWanted } from "#node-agent/tasks/reconcile/entry.ts";
import { TaskState } from "#proto/gen/types.ts";
import { writtenVolumes } from "#proto/model/data.ts";
import { isStandalone } from "#proto/model/task.ts";
import { sharedVolumes } from "#specs/same-node.ts";

const isRemoved = ({ assigned, task }: Entry): boolean =>
  !isStandalone(task) && (!assigned || task.desiredState === TaskState.TASK_REMOVE);

/**
 * To be called before a task starts. Waits for a former task of its slot that is being stopped, and for the tasks of a removed service,
 * which may be the same one under its former name. Returns a warning if another task of the service goes on writing to one of its volumes.
 */
export const waitForVolumes = async (
  { task }: Entry,
  entries: ReadonlyMap<string, Entry>,
  runtime: Pick<Runtime, "wait">,
): Promise<string | undefined> => {
  const names = writtenVolumes(task);
  const shared = sharedVolumes(task.spec);
  if (isStandalone(task) || task.serviceTraits?.isJob || names.length === 0) return undefined;
  let warning: string | undefined;
  for (const other of entries.values()) {
    const isSibling = other.task.serviceName === task.serviceName;
    if (other.container !== "running" || !(isSibling || isRemoved(other))) continue;
    const isOtherReplica = isSibling && other.task.slot !== task.slot;
    const isMeant = (name: string): boolean => isOtherReplica && shared.includes(name);
    const volume = writtenVolumes(other.task).find((name) => names.includes(name) && !isMeant(name));
    if (volume === undefined) continue;
    if (isOtherReplica) warning ??= `shares volume ${volume} with ${other.task.name}`;
    else if (isWanted(other)) warning ??= `started while the former task was using volume ${volume}`;
    else await runtime.wait(other.task.id);
  }
  return warning;
};
