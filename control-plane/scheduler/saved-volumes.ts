// Keeps tasks away from volumes that are being restored, or that must rest for a backup.

import { hasVolume } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Node, RestorePhase, type Task, type VolumeRestore } from "#proto/gen/types.ts";
import { isRestoreOver, isUnfinished, seriesText } from "#proto/model/backup.ts";
import { isReplica } from "#proto/model/task.ts";

/** The restores in progress of any of these volumes. */
export const restoresOf = (tx: Pick<ReadTx, "all">, names: ReadonlySet<string>): VolumeRestore[] =>
  [...tx.all("restore")].filter((restore) => !isRestoreOver(restore) && names.has(restore.volume));

/** The ids of the nodes whose copies no longer count. */
export const staleNodesOf = ({ phase, replacedNodeIds }: VolumeRestore): readonly string[] =>
  phase === RestorePhase.RESTORE_CLEANING ? replacedNodeIds : [];

/** The other replicas of an owner have volumes of their own. */
const isOtherReplica = ({ owners }: VolumeRestore, task: Task): boolean => {
  const slots = owners.filter(({ service }) => service === task.serviceName).map(({ slot }) => slot);
  return isReplica(task) && slots.length > 0 && !slots.includes(task.slot);
};

const closes = (tx: ReadTx, restore: VolumeRestore, task: Task, { id }: Node): boolean => {
  const { volume, owners, phase, nodeId, replacedNodeIds } = restore;
  if (!isUnfinished(restore)) return replacedNodeIds.includes(id);
  const isReplaced = replacedNodeIds.includes(id);
  const holds = restore.holdsTasks || phase === RestorePhase.RESTORE_SWITCHING;
  if (isReplaced) return holds;
  if (id === nodeId) return true;
  if (!holds || isOtherReplica(restore, task)) return false;
  return owners.length > 0 || !hasVolume(tx, id, volume);
};

export type Fence = { readonly text: string; closes(node: Node): boolean };

const restoreText = ({ series, snapshot, message }: VolumeRestore): string =>
  `${seriesText(series)} ${snapshot === "" ? "is missing" : "is being restored"}${message && `: ${message}`}`;

/** @param volumesAt the names of the task's volumes, which may depend on the node */
export const backupFences = (tx: ReadTx, task: Task, volumesAt: (node: Node) => ReadonlySet<string>): Fence[] => [
  ...[...tx.all("restore")]
    .filter((restore) => !isRestoreOver(restore))
    .map(
      (restore): Fence => ({
        text: restoreText(restore),
        closes: (node) => volumesAt(node).has(restore.volume) && closes(tx, restore, task, node),
      }),
    ),
  ...tx.holdingBackups().map(
    ({ volume, nodeId }): Fence => ({
      text: `volume ${volume} is being saved`,
      closes: (node) => node.id === nodeId && volumesAt(node).has(volume),
    }),
  ),
];
