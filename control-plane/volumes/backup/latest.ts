import type { ReadTx } from "#control-plane/state/types.ts";
import { isOfOtherSuccessor } from "#control-plane/volumes/restore/successors.ts";
import type { BackupSnapshot } from "#proto/gen/types.ts";
import { imageId, STATE_SERIES } from "#proto/model/backup.ts";

/** By series, the snapshots that a recovery of this cluster would use. @param snapshots the oldest comes first */
export const latestSnapshots = (tx: ReadTx, snapshots: readonly BackupSnapshot[]): Map<string, BackupSnapshot> => {
  const own = snapshots.filter((each) => each.clusterId === tx.cluster()!.id && !isOfOtherSuccessor(tx, each));
  const imageIds = new Set(own.findLast(({ series }) => series === STATE_SERIES)?.imageIds?.split(" "));
  const used = own.filter(({ image }) => image === undefined || imageIds.has(imageId(image)));
  return new Map(used.map((snapshot) => [snapshot.series, snapshot]));
};
