// A move and a backup with `consistent: stop` share one stop of the tasks. The move goes first, and leaves the original at
// rest on the source. The backup reads that while the tasks run on the destination.

import { movesOf } from "#control-plane/scheduler/moving-volumes.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { type BackupSeries, MovePhase, type VolumeMove } from "#proto/gen/types.ts";
import { isRequested } from "#proto/model/backup.ts";
import { hasSwitched } from "#proto/model/volume-move.ts";
import { LONGEST_DELAY_MS } from "./await-turn.ts";
import { allPoliciesIn } from "./backup/policies.ts";
import { policyOf } from "./copies.ts";

/** A backup runs, waits, or will be tried again. */
export const isOutstanding = (series: BackupSeries, now: number): boolean =>
  isRequested(series) || (series.dueAt > 0 && series.dueAt <= now);

/** What `before` writes must be in the snapshot, and it needs a task that runs. */
const canShare = (tx: ReadTx, series: BackupSeries): boolean => {
  const policy = policyOf(tx, allPoliciesIn(tx), series)?.policy;
  return policy?.consistent === "stop" && policy.before.length === 0;
};

const movesFrom = (tx: ReadTx, volume: string, nodeId: string): VolumeMove[] =>
  movesOf(tx, new Set([volume])).filter(({ fromNodeId }) => fromNodeId === nodeId);

/** Whether a move is about to stop the tasks. One that takes long must not keep a volume from being saved. */
export const awaitsMove = (tx: ReadTx, now: number, series: BackupSeries): boolean => {
  const isAhead = ({ phase, meta }: VolumeMove): boolean =>
    phase <= MovePhase.MOVE_STOPPING && now - (meta?.createdAt ?? now) < LONGEST_DELAY_MS;
  return movesFrom(tx, series.volume, series.nodeId).some(isAhead) && canShare(tx, series);
};

/** Must run in the write that switches the copies. A later request expects what the tasks have written since. */
export const offerOriginal = (tx: Tx, now: number, { volumes, fromNodeId: nodeId }: VolumeMove): void => {
  const moved = [...tx.all("backup")].filter((series) => series.nodeId === nodeId && volumes.includes(series.volume));
  for (const series of moved) {
    const isDue = isOutstanding(series, now) && (series.failure?.retryAt ?? 0) <= now;
    if (isDue && canShare(tx, series))
      tx.put("backup", { ...series, original: { nodeId, requested: series.requested } });
  }
};

/** The original that was offered, while the move keeps tasks away from it. */
export const restingOriginal = (tx: ReadTx, { volume, original }: BackupSeries): BackupSeries["original"] =>
  original && movesFrom(tx, volume, original.nodeId).some(hasSwitched) ? original : undefined;

export const isOriginalNeeded = (tx: ReadTx, { volumes, fromNodeId }: VolumeMove): boolean =>
  [...tx.all("backup")].some(({ volume, original }) => original?.nodeId === fromNodeId && volumes.includes(volume));
