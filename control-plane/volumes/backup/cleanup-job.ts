// The job that removes old snapshots. It runs alone, because restic locks the whole repository for it.

import { TswarmError } from "#base/errors.ts";
import { restic } from "#base/linux/restic.ts";
import { repositoryOf } from "#control-plane/operations/backup-settings.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { policiesIn, policyOf } from "#control-plane/volumes/copies.ts";
import { type Job, type JobContext, write } from "#control-plane/volumes/job.ts";
import { changeSeries } from "#control-plane/volumes/series.ts";
import { type BackupSeries, Retention } from "#proto/gen/types.ts";
import { isUnfinished, STATE_SERIES, seriesTags } from "#proto/model/backup.ts";
import { retentionRules } from "#specs/backup-policy.ts";

const STATE_RETENTION = Retention.fromPartial({ last: 10, daily: 7, weekly: 4, monthly: 12 });
/** Pruning reads the whole index, and keeps backups waiting. */
const DAY_MS = 86_400_000;

const forgetOld = async (tx: ReadTx, series: BackupSeries, signal: AbortSignal): Promise<boolean> => {
  const keep = series.id === STATE_SERIES ? STATE_RETENTION : policyOf(tx, policiesIn(tx), series)?.policy.keep;
  const rules = retentionRules(keep).map(([key, count]) => `--keep-${key}=${count}`);
  if (rules.length === 0 || series.last === undefined) return false;
  const args = ["forget", "--json", "--group-by=", `--tag=${seriesTags(series.last)}`, ...rules];
  const groups: { remove?: unknown[] | null }[] | null = JSON.parse(
    (await restic(repositoryOf(tx), args, { signal })) || "[]",
  );
  return groups?.some(({ remove }) => remove?.length) ?? false;
};

/** Returns a function that finds the job. */
export const createCleanup = (): ((state: ReadTx, now: number) => Job[]) => {
  const pruning = { isNeeded: false, lastAt: Number.NEGATIVE_INFINITY };
  let dueSince: number | undefined;
  return (state, now) => {
    const due = [...state.all("backup")].filter(({ needsCleanup }) => needsCleanup);
    dueSince = due.length === 0 ? undefined : (dueSince ?? now);
    // A restore aborts the job, which could remove what is being read.
    const isRestoring = [...state.all("restore")].some((restore) => isUnfinished(restore) && restore.nodeId !== "");
    if (dueSince === undefined || isRestoring) return [];
    const errors = new Map<string, string>();
    const end = (tx: Tx, common = ""): void => {
      for (const { id } of due)
        changeSeries(tx, id, (series) => ({ ...series, needsCleanup: false, cleanupError: errors.get(id) ?? common }));
    };
    const run = async (context: JobContext): Promise<void> => {
      const { signal, clock } = context;
      for (const series of due)
        try {
          if (await forgetOld(state, series, signal)) pruning.isNeeded = true;
        } catch (error) {
          errors.set(series.id, TswarmError.from(error).message);
        }
      if (pruning.isNeeded && clock.monotonic() - pruning.lastAt >= DAY_MS) {
        pruning.lastAt = clock.monotonic();
        await restic(repositoryOf(state), ["prune", "--quiet"], { signal });
        pruning.isNeeded = false;
      }
      await write(context, (tx) => end(tx));
    };
    const fail: Job["fail"] = (tx, _, error) => end(tx, error.message);
    // Backups that always overlap would never leave it a turn.
    const isUrgent = now - dueSince > DAY_MS;
    return [{ key: `clean up ${due[0]!.repository}`, at: 0, locks: "all", isUrgent, run, fail }];
  };
};
