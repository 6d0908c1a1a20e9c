// Which snapshot a volume gets when its cluster is restored.

import type { BackupSeries, BackupSnapshot } from "#proto/gen/types.ts";

/**
 * The snapshots of a series, and those of the same data in others. A volume without an owner gets another series when it moves.
 * @param snapshots of volumes with one name, the oldest first
 * @param createdAt the volume's identity, or 0
 * @param isTaken whether a series is that of a volume of the state
 */
export const snapshotsOfData = (
  snapshots: readonly BackupSnapshot[],
  series: string,
  createdAt: number,
  isTaken: (series: string) => boolean,
): BackupSnapshot[] => {
  const identity = createdAt || snapshots.findLast((each) => each.series === series)?.createdAt;
  const hasMoved = (each: BackupSnapshot): boolean =>
    each.owners.length === 0 && each.createdAt > 0 && each.createdAt === identity && !isTaken(each.series);
  return snapshots.filter((each) => each.series === series || hasMoved(each));
};

/**
 * @param snapshots of one series, the oldest first
 * @param at the time that the user has given
 * @param series its record in the restored state
 */
export const volumeSnapshot = (
  snapshots: readonly BackupSnapshot[],
  at: number | undefined,
  series: BackupSeries | undefined,
): BackupSnapshot | undefined => {
  if (at !== undefined) return snapshots.findLast((each) => each.at <= at);
  const [listed, recorded] = [snapshots.at(-1), series?.last];
  if (recorded === undefined || snapshots.some(({ id }) => id === recorded.id)) return listed;
  // The recorded one is unreadable or was removed. Unless a later one exists, its restore fails, and the user chooses another.
  return recorded.at > (listed?.at ?? 0) ? recorded : listed;
};
