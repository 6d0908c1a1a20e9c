// While a volume moves, two nodes may have it. Only one copy counts, and no task starts on the other one.

import { hasVolume, volumeOn } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { VolumeMove, VolumeRecord } from "#proto/gen/types.ts";
import { hasSwitched, isOver } from "#proto/model/volume-move.ts";

/** The moves in progress of any of these volumes. */
export const movesOf = (tx: Pick<ReadTx, "all">, names: ReadonlySet<string>): VolumeMove[] =>
  [...tx.all("move")].filter((move) => !isOver(move) && move.volumes.some((name) => names.has(name)));

export const hasAllVolumes = (tx: Pick<ReadTx, "get">, nodeId: string, { volumes }: VolumeMove): boolean =>
  volumes.every((name) => hasVolume(tx, nodeId, name));

/** The move's volumes on this node. That includes those whose files are missing, because their disk may return. */
export const movedVolumesOn = (tx: Pick<ReadTx, "get">, nodeId: string, { volumes }: VolumeMove): VolumeRecord[] => {
  const node = tx.get("node", nodeId);
  return node === undefined ? [] : volumes.flatMap((name) => volumeOn(tx, node, name) ?? []);
};

/** False after a user has given up the new copy or its node. */
export const keepsNewCopy = (tx: Pick<ReadTx, "get">, move: VolumeMove): boolean =>
  movedVolumesOn(tx, move.toNodeId, move).length === move.volumes.length;

/** The id of the node whose copy does not count. */
export const staleNodeOf = (tx: Pick<ReadTx, "get">, move: VolumeMove): string =>
  hasSwitched(move) && keepsNewCopy(tx, move) ? move.fromNodeId : move.toNodeId;
