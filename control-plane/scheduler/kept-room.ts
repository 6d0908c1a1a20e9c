// While a move or restore has stopped tasks, their replacements have no node. Other tasks must not take their resources meanwhile.

import type { ReadTx } from "#control-plane/state/types.ts";
import { MovePhase, RestorePhase, type Task, type TaskSpec } from "#proto/gen/types.ts";
import { isLive } from "#proto/model/task.ts";
import { awaitedBy } from "./awaited-copies.ts";
import { neededVolumes } from "./volumes.ts";

/** Whether a task with this spec and these host ports takes something away from others. */
export const competes = ({ reservations }: TaskSpec, ports: readonly unknown[]): boolean =>
  ports.length + (reservations ? reservations.nanoCpus + reservations.memoryBytes + reservations.generic.length : 0) >
  0;

const needsRoom = ({ spec, ports }: Task): boolean => spec !== undefined && competes(spec, ports);

/** The nodes on which the replacements will run, whether the work succeeds or fails. */
const keptNodeIds = (tx: ReadTx): string[] => {
  const works = [
    ...[...tx.all("move")]
      .filter(({ phase }) => phase === MovePhase.MOVE_STOPPING)
      .map(({ volumes, fromNodeId, toNodeId }) => ({ volumes, nodeIds: [fromNodeId, toNodeId] })),
    ...[...tx.all("restore")]
      .filter(({ phase }) => phase === RestorePhase.RESTORE_SWITCHING)
      .map(({ volume, nodeId, replacedNodeIds }) => ({ volumes: [volume], nodeIds: [nodeId, ...replacedNodeIds] })),
  ];
  if (works.length === 0) return [];
  const held = tx.unplacedTasks().filter((task) => isLive(task) && needsRoom(task));
  const awaited = new Set(held.flatMap((task) => neededVolumes(tx, task)));
  return works.flatMap(({ volumes, nodeIds }) => (volumes.some((name) => awaited.has(name)) ? nodeIds : []));
};

/** Returns a function for the ids of the nodes that are closed to a group of like tasks. Replicas may return to their own room. */
export const keepRoom = (tx: ReadTx): ((group: readonly Task[]) => string[]) => {
  let kept: string[] | undefined;
  return (group) => {
    const rivals = group.filter((task) => needsRoom(task) && awaitedBy(tx, task).length === 0);
    if (rivals.length === 0) return [];
    kept ??= keptNodeIds(tx);
    const wasOn = (id: string, task: Task): boolean => tx.tasksOfNode(id).some(({ name }) => name === task.name);
    return kept.filter((id) => !rivals.every((task) => wasOn(id, task)));
  };
};
