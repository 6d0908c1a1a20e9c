// The volumes of a task belong together, such as the tables and the journal of a database. So one pause saves them all.

import type { ReadTx } from "#control-plane/state/types.ts";
import { copiesOn, type Policies, policyOf, tasksWith } from "#control-plane/volumes/copies.ts";
import { isOutstanding } from "#control-plane/volumes/shared-stop.ts";
import type { BackupSeries } from "#proto/gen/types.ts";
import { isUnfinished } from "#proto/model/backup.ts";
import { writtenVolumes } from "#proto/model/data.ts";
import { isLive } from "#proto/model/task.ts";

/**
 * The series that are saved with this one: those that are due or have its schedule. A backup that stops tasks has its own turn,
 * so one that only pauses them can't take it along. A volume that fails tries by itself, and so keeps no other from being saved.
 */
export const companionsOf = (tx: ReadTx, policies: Policies, series: BackupSeries, now: number): BackupSeries[] => {
  const { volume, nodeId } = series;
  const modeOf = (each: BackupSeries): string => {
    const policy = policyOf(tx, policies, each)?.policy;
    return policy === undefined || policy.isExcluded || each.original ? "none" : policy.consistent;
  };
  const own = modeOf(series);
  if (own === "none") return [];
  const written = tasksWith(tx, volume, nodeId)
    .filter(isLive)
    .map(writtenVolumes)
    .flatMap((names) => (names.includes(volume) ? names : []));
  const restored = new Set([...tx.all("restore")].filter(isUnfinished).map((restore) => restore.series));
  return copiesOn(tx, tx.get("node", nodeId)!, new Set(written))
    .flatMap((copy) => tx.get("backup", copy.series) ?? [])
    .filter((other) => other.id !== series.id && other.nodeId === nodeId && !restored.has(other.id) && !other.failure)
    .filter((other) => other.schedule === series.schedule || isOutstanding(other, now))
    .filter((other) => [own, "pause"].includes(modeOf(other)));
};
