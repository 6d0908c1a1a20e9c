import type { ReadTx } from "#control-plane/state/types.ts";
import type { BackupSeries } from "#proto/gen/types.ts";
import { isFailing, lateAt } from "#proto/model/backup.ts";

export const backupMetrics = (state: Pick<ReadTx, "all">, now: number) => {
  const all = [...state.all("backup")];
  const bySeries = (measure: (series: BackupSeries) => number): Record<string, number> =>
    Object.fromEntries(all.map((series) => [series.id, measure(series)]));
  return {
    tswarm_cluster_backup_success_timestamp_seconds: bySeries(({ last }) => (last?.at ?? 0) / 1_000),
    tswarm_cluster_backup_failing: bySeries((series) => Number(isFailing(series))),
    tswarm_cluster_backup_late: bySeries((series) => Number(lateAt(series) <= now)),
  };
};
