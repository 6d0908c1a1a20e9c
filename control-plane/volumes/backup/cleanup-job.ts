// The job that removes old snapshots. It runs alone, because restic locks the whole repository for it.

import { TswarmError } from "#base/errors.ts";
import { requireRemovableLocks, restic } from "#base/linux/restic.ts";
import { repositoryOf } from "#control-plane/operations/cluster/backup-settings.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { type Policies, policyOf } from "#control-plane/volumes/copies.ts";
import { type Job, type JobContext, write } from "#control-plane/volumes/job.ts";
import { changeSeries } from "#control-plane/volumes/series.ts";
import { type BackupSeries, Retention } from "#proto/gen/types.ts";
import { EXPIRING_TAG, hasDefaultRetention, isUnfinished, STATE_SERIES, seriesTags } from "#proto/model/backup.ts";
import { retentionRules } from "#specs/backup-policy.ts";
import { nextCheck } from "./check-job.ts";
import { changeCheck, isDamaged } from "./damage.ts";
import { allPoliciesIn } from "./policies.ts";
import { forgetUnusedImages } from "./save-images.ts";

const DEFAULT_RETENTION = Retention.fromPartial({ last: 10, daily: 7, weekly: 4, monthly: 12 });
const UNSCHEDULED_RETENTION = Retention.fromPartial({ last: 10, hourly: 24, daily: 7 });
/** Pruning reads the whole index, and keeps backups waiting. */
const DAY_MS = 86_400_000;

/** A minute, and an hour more for each day. So it outgrows any upload that ends, but not one that hangs. */
const patienceAfter = (urgentMs: number): number => 60_000 + urgentMs / 24;

/** The arguments for each run of restic. None if all snapshots stay. */
export const forgetCommands = (tx: ReadTx, policies: Policies, series: BackupSeries): string[][] => {
  const { id, last, schedule } = series;
  if (tx.cluster()?.spec?.backup?.keepsAll || last === undefined) return [];
  const keeping = (keep: Retention | undefined, tags = seriesTags(last)): string[][] => {
    const rules = retentionRules(keep).map(([key, count]) => `--keep-${key}=${count}`);
    return rules.length === 0 ? [] : [["forget", "--json", "--group-by=", `--tag=${tags}`, ...rules]];
  };
  if (id !== STATE_SERIES) {
    const policy = policyOf(tx, policies, series)?.policy;
    const isDefault = policy !== undefined && hasDefaultRetention(policy);
    return isDefault ? keeping(DEFAULT_RETENTION, `${seriesTags(last)},${EXPIRING_TAG}`) : keeping(policy?.keep);
  }
  const unscheduled = schedule === "" ? [] : keeping(UNSCHEDULED_RETENTION, seriesTags(last, true));
  return [...keeping(DEFAULT_RETENTION), ...unscheduled];
};

/** Returns whether it has removed a snapshot. */
const forget = async (tx: ReadTx, args: readonly string[], signal: AbortSignal): Promise<boolean> => {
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
    // Old snapshots may be the only sound ones.
    if (isDamaged(state)) return [];
    const errors = new Map<string, string>();
    const end = (tx: Tx, common = ""): void => {
      for (const { id } of due)
        changeSeries(tx, id, (series) => ({ ...series, needsCleanup: false, cleanupError: errors.get(id) ?? common }));
    };
    const run = async (context: JobContext): Promise<void> => {
      const { signal, clock } = context;
      const policies = allPoliciesIn(state);
      const commands = due.flatMap((series) => {
        const runs = forgetCommands(state, policies, series);
        return runs.length > 0 ? { id: series.id, runs } : [];
      });
      if (commands.length === 0) return write(context, (tx) => end(tx));
      await requireRemovableLocks(repositoryOf(state), { signal });
      for (const { id, runs } of commands)
        try {
          for (const args of runs) if (await forget(state, args, signal)) pruning.isNeeded = true;
          if (id === STATE_SERIES && pruning.isNeeded) await forgetUnusedImages(state, signal);
        } catch (error) {
          errors.set(id, TswarmError.from(error).message);
        }
      if (pruning.isNeeded && clock.monotonic() - pruning.lastAt >= DAY_MS) {
        pruning.lastAt = clock.monotonic();
        await restic(repositoryOf(state), ["prune", "--quiet"], { signal }).catch(async (error) => {
          // It fails if data is missing.
          await write(context, (tx) => changeCheck(tx, { isWanted: true }));
          throw error;
        });
        pruning.isNeeded = false;
      }
      await write(context, (tx) => end(tx));
    };
    const fail: Job["fail"] = (tx, _, error) => end(tx, error.message);
    // Backups that always overlap would never leave it a turn. But they must not wait for a check with it.
    const isUrgent = now - dueSince > DAY_MS && nextCheck(state) > now;
    const patienceMs = isUrgent ? patienceAfter(now - dueSince - DAY_MS) : undefined;
    return [{ key: `clean up ${due[0]!.repository}`, at: 0, locks: "all", patienceMs, run, fail }];
  };
};
