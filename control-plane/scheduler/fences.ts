// Keeps new tasks away from the volumes that a move, restore or backup works on, from the copies that don't count, and from
// new volumes in the place of lost ones.

import { dataNameFor } from "#control-plane/state/data-names.ts";
import { hasVolume, volumeOn } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import {
  type BackupSeries,
  MovePhase,
  type Node,
  RestorePhase,
  type Task,
  type VolumeLoss,
  type VolumeMove,
  type VolumeRestore,
} from "#proto/gen/types.ts";
import { isRestoreOver, isUnfinished, seriesText } from "#proto/model/backup.ts";
import { lossRemedy } from "#proto/model/lost-data.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { isReplica } from "#proto/model/task.ts";
import { isOver, volumesText } from "#proto/model/volume-move.ts";
import { staleNodeOf } from "./moving-volumes.ts";
import { dataFor, hasOneCopy, isOtherReplica, nodeOfCopy, othersServe } from "./volumes.ts";

type Fence = {
  readonly volumes: readonly string[];
  /** Why a task waits. */
  readonly text: string;
  /** Whether a task that has one of the volumes must stay off this node. */
  closes(node: Node, task: Task): boolean;
};

const hasCopyOn = (tx: ReadTx, task: Task, volume: string, nodeId: string): boolean => {
  if (!isReplica(task) || !hasVolume(tx, nodeId, volume)) return false;
  const ofSlot = tx.tasksOfService(task.serviceId).filter(({ slot }) => slot === task.slot);
  return nodeOfCopy(tx, [task, ...ofSlot], volume) === nodeId;
};

const restoreCloses = (tx: ReadTx, restore: VolumeRestore, task: Task, { id }: Node): boolean => {
  const { volume, owners, followers, phase, nodeId, replacedNodeIds } = restore;
  if (!isUnfinished(restore)) return replacedNodeIds.includes(id);
  const isReplaced = replacedNodeIds.includes(id);
  const holds = restore.holdsTasks || phase === RestorePhase.RESTORE_SWITCHING;
  if (isReplaced) return holds;
  if (id === nodeId) return true;
  if (!holds) return false;
  if (followers.some(({ service, slot }) => service === task.serviceName && slot === task.slot)) return true;
  // Without followers, nothing says that a replica on another node has a copy of its own.
  if (isOtherReplica(owners, task) || (followers.length > 0 && hasCopyOn(tx, task, volume, id))) return false;
  return owners.length > 0 || !hasVolume(tx, id, volume);
};

const restoreText = ({ series, snapshot, message }: VolumeRestore): string =>
  `${seriesText(series)} ${snapshot === "" ? "is missing" : "is being restored"}${message && `: ${message}`}`;

const restoreFence = (tx: ReadTx, restore: VolumeRestore): Fence => ({
  volumes: [restore.volume],
  text: restoreText(restore),
  closes: (node, task) => restoreCloses(tx, restore, task, node),
});

const moveFence = (tx: ReadTx, move: VolumeMove): Fence => ({
  volumes: move.volumes,
  text: `${volumesText(move)} is being moved to ${nodeNameOr(tx.get("node", move.toNodeId), move.toNodeId)}`,
  closes: ({ id }) =>
    id === staleNodeOf(tx, move) || (id === move.fromNodeId && move.phase === MovePhase.MOVE_STOPPING),
});

const backupFence = ({ volume, nodeId }: BackupSeries): Fence => ({
  volumes: [volume],
  text: `volume ${volume} is being saved`,
  closes: ({ id }) => id === nodeId,
});

const lossCloses = (tx: ReadTx, loss: VolumeLoss, task: Task, node: Node): boolean => {
  const { volume, service, slot } = loss;
  const isOfImage = dataFor(tx, task).some(({ kind, source }) => kind === "image" && source === volume);
  const copy = volumeOn(tx, node, volume);
  const hasBegunAnew = copy !== undefined && copy.createdAt !== loss.createdAt;
  if (task.fixedNodeId !== "" || (isOfImage && (hasBegunAnew || othersServe(tx, task)))) return false;
  const hasSlot = slot === 0 || slot === task.slot;
  if (hasSlot && dataNameFor(tx, service) === dataNameFor(tx, task.serviceName)) return true;
  // Others have not lost a copy that exists. Without one they mean the lost data, unless they are further replicas.
  return copy === undefined && (hasSlot || hasOneCopy(tx.get("service", task.serviceId)));
};

const lossFence = (tx: ReadTx, loss: VolumeLoss): Fence => ({
  volumes: [loss.volume],
  text: `volume ${loss.volume} was lost with ${loss.node}. ${lossRemedy(loss.volume, loss.snapshot)}`,
  closes: (node, task) => lossCloses(tx, loss, task, node),
});

export const fencesIn = (tx: ReadTx): Fence[] => [
  ...[...tx.all("move")].flatMap((move) => (isOver(move) ? [] : moveFence(tx, move))),
  ...[...tx.all("restore")].flatMap((restore) => (isRestoreOver(restore) ? [] : restoreFence(tx, restore))),
  ...[...tx.all("loss")].flatMap((loss) => (loss.holdsTasks ? lossFence(tx, loss) : [])),
  ...tx.holdingBackups().map(backupFence),
];
