import type { ReadTx } from "#control-plane/state/types.ts";
import type { BackupSeries } from "#proto/gen/types.ts";
import { isFailing, lateAt } from "#proto/model/backup.ts";
import { snapshotDamage } from "#proto/model/backup-checks.ts";
import { isDamaged, lastCheck } from "./damage.ts";

export const backupMetrics = (state: Pick<ReadTx, "all" | "get">, now: number) => {
  const all = [...state.all("backup")];
  const bySeries = (measure: (series: BackupSeries) => number): Record<string, number> =>
    Object.fromEntries(all.map((series) => [series.id, measure(series)]));
  return {
    tswarm_cluster_backup_success_timestamp_seconds: bySeries(({ last }) => (last?.at ?? 0) / 1_000),
    tswarm_cluster_backup_failing: bySeries((series) => Number(isFailing(series))),
    tswarm_cluster_backup_late: bySeries((series) => Number(lateAt(series) <= now)),
    tswarm_cluster_backup_damaged: bySeries((series) => Number(snapshotDamage(series) !== "")),
    tswarm_cluster_backup_repository_damaged: Number(isDamaged(state)),
    tswarm_cluster_backup_check_timestamp_seconds: lastCheck(state).at / 1_000,
  };
};
