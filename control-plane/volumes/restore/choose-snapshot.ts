// Which snapshot a volume gets when its cluster is restored.

import type { BackupSeries, BackupSnapshot } from "#proto/gen/types.ts";
import { isRequested, STATE_SERIES } from "#proto/model/backup.ts";

export type RecoveryPoint =
  | { readonly kind: "latest" }
  | { readonly kind: "time"; readonly at: number }
  /** The volumes as they were saved with the state of `at`. The next state is of `nextAt`. */
  | { readonly kind: "state"; readonly at: number; readonly nextAt: number };

/**
 * The latest state gets the latest volumes, unless the listing may lack some.
 * @param at the time that the user has given
 */
export const recoveryPoint = (
  all: readonly BackupSnapshot[],
  state: BackupSnapshot,
  at: number | undefined,
  isComplete: boolean,
): RecoveryPoint => {
  if (at !== undefined) return { kind: "time", at };
  const next = all.find(
    (each) => each.series === STATE_SERIES && each.clusterId === state.clusterId && each.at > state.at,
  );
  if (next === undefined && isComplete) return { kind: "latest" };
  return { kind: "state", at: state.at, nextAt: next?.at ?? Number.POSITIVE_INFINITY };
};

const wasBeingSaved = (series: BackupSeries, at: number): boolean =>
  !series.failure?.attempts && (isRequested(series) || (series.dueAt > 0 && series.dueAt <= at));

/**
 * @param snapshots of one series, the oldest first
 * @param series its record in the restored state
 */
export const volumeSnapshot = (
  snapshots: readonly BackupSnapshot[],
  point: RecoveryPoint,
  series: BackupSeries | undefined,
): BackupSnapshot | undefined => {
  if (point.kind === "latest") return snapshots.at(-1);
  const before = snapshots.findLast(({ at }) => at <= point.at);
  if (point.kind === "time" || series === undefined) return before;
  // A backup that runs together with that of the state may get its time a little earlier or later.
  const after = snapshots.find(({ at }) => at > point.at && at < point.nextAt);
  if (after !== undefined && wasBeingSaved(series, point.at)) {
    const isOfEarlierRun = before === undefined || before.id === series.last?.id;
    if (isOfEarlierRun || after.at - point.at < point.at - before.at) return after;
  }
  // If the recorded one is unreadable or was removed, its restore fails, and the user chooses another.
  const { last } = series;
  return last !== undefined && last.id !== before?.id && last.at > (before?.at ?? 0) ? last : before;
};
