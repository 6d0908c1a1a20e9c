// While a volume moves, two nodes may have it. Only one copy counts, and no task starts on the other one.

import { hasVolume } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { VolumeMove } from "#proto/gen/types.ts";
import { hasSwitched, isOver } from "#proto/model/volume-move.ts";

/** The moves in progress of any of these volumes. */
export const movesOf = (tx: Pick<ReadTx, "all">, names: ReadonlySet<string>): VolumeMove[] =>
  [...tx.all("move")].filter((move) => !isOver(move) && move.volumes.some((name) => names.has(name)));

export const hasAllVolumes = (tx: Pick<ReadTx, "get">, nodeId: string, { volumes }: VolumeMove): boolean =>
  volumes.every((name) => hasVolume(tx, nodeId, name));

/** The id of the node whose copy does not count. If the new copy is lost, the original is better than none. */
export const staleNodeOf = (tx: Pick<ReadTx, "get">, move: VolumeMove): string =>
  hasSwitched(move) && hasAllVolumes(tx, move.toNodeId, move) ? move.fromNodeId : move.toNodeId;
