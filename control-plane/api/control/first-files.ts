// Volumes of a stack that begin with files of the user's machine. A plan chooses their nodes, tsctl creates them there, and the
// deployment is refused until they exist. So no task is ever placed without them.

import { fieldError } from "#base/errors.ts";
import { lossesOf } from "#control-plane/operations/volumes/volume-losses.ts";
import { createTask } from "#control-plane/orchestrator/apply.ts";
import { restoresOf } from "#control-plane/scheduler/saved-volumes.ts";
import { schedule } from "#control-plane/scheduler/schedule.ts";
import { isUpgrading } from "#control-plane/state/node-versions.ts";
import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { FirstFiles, NewVolumes } from "#proto/gen/control.ts";
import { type Service, type Task, TaskState } from "#proto/gen/types.ts";
import { volumesOfService, volumesOn, writtenByService } from "#proto/model/data.ts";
import { objectName } from "#proto/model/object-names.ts";
import { hasEnded, isAssigned } from "#proto/model/task.ts";
import { hostPorts } from "#specs/network/ports.ts";

/** Files from a laptop must never take the place of data that the cluster has, is creating, or has lost. */
const isNew = (tx: ReadTx, services: readonly Service[], volume: string): boolean => {
  const users = services.filter((service) => volumesOfService(service).includes(volume));
  const hasIt = (task: Task): boolean => isAssigned(task) && !hasEnded(task) && volumesOn(task).includes(volume);
  return (
    users.length > 0 &&
    volumesBy(tx, volumeKey.name(volume)).length === 0 &&
    !users.some(({ id }) => tx.tasksOfService(id).some(hasIt)) &&
    lossesOf(tx, { volume, owners: [] }).length === 0 &&
    restoresOf(tx, new Set([volume])).length === 0
  );
};

/** Lets the scheduler place the service's next task. Throws `conflict` if it finds no node. */
const nodeOfNextTask = (tx: Tx, ctx: WriteContext, service: Service): string => {
  const present = tx.tasksOfService(service.id).filter((task) => !hasEnded(task));
  // They give up their ports and resources for it.
  for (const task of present) {
    const status = { ...task.status!, state: TaskState.TASK_SHUTDOWN };
    tx.put("task", { ...task, desiredState: TaskState.TASK_SHUTDOWN, status });
  }
  const created = createTask(tx, ctx, service, present[0]?.slot ?? 1);
  const status = { ...created.status!, state: TaskState.TASK_PENDING };
  tx.put("task", { ...created, status, ports: hostPorts(service.spec!.ports) });
  schedule(tx, ctx, { tasks: [created.id] });
  const placed = tx.get("task", created.id)!;
  if (placed.nodeId !== "") return placed.nodeId;
  const reason = `its files can't be sent: ${placed.status!.error || "its nodes are returning"}`;
  throw fieldError("conflict", objectName(service), reason, "Deploy again when a node can run it");
};

/** Only for the transaction of a plan, because it writes tasks. @param services those of the deployment, as it has written them */
export const placeNewVolumes = (
  tx: Tx,
  ctx: WriteContext,
  services: readonly Service[],
  { volumes }: FirstFiles,
): NewVolumes => {
  const wanted = new Set(volumes.filter((volume) => isNew(tx, services, volume)));
  if (wanted.size > 0 && isUpgrading(tx))
    throw fieldError(
      "unsupported",
      "volumes",
      `${[...wanted].join(", ")} can't get files while nodes of the previous release take part`,
      "Finish `tsctl cluster upgrade` first",
    );
  const nodeIds = new Map<string, string>();
  const writes = (service: Service): number => Number(writtenByService(service).some((name) => wanted.has(name)));
  for (const service of services.toSorted((a, b) => writes(b) - writes(a))) {
    const unplaced = volumesOfService(service).filter((name) => wanted.has(name) && !nodeIds.has(name));
    if (unplaced.length === 0) continue;
    const nodeId = nodeOfNextTask(tx, ctx, service);
    for (const name of unplaced) nodeIds.set(name, nodeId);
  }
  return { nodeIds: Object.fromEntries(nodeIds) };
};

/** Throws `conflict` if a task of the deployment would create one of the volumes, and start without its files. */
export const requireFirstFiles = (tx: ReadTx, services: readonly Service[], { volumes }: FirstFiles): void => {
  const missing = volumes.find((volume) => isNew(tx, services, volume));
  if (missing !== undefined)
    throw fieldError("conflict", "volumes", `no node has the first files of ${missing}`, "Deploy the stack again");
};
