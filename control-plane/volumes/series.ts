// The records of what is saved, when it is due, and how its last attempt has ended.

import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { repositoryOf } from "#control-plane/operations/cluster/backup-settings.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { type BackupFailure, BackupSeries, BackupSnapshot, RestorePhase, Schedule } from "#proto/gen/types.ts";
import { clusterSchedule, isFailing, isRequested, isUnsaved, lateAt, STATE_SERIES } from "#proto/model/backup.ts";
import { hasFailedCheck, unsavedImages } from "#proto/model/backup-checks.ts";
import { volumeId } from "#proto/model/volume-records.ts";
import { nextRun } from "#specs/schedule.ts";
import { allPoliciesIn } from "./backup/policies.ts";
import { type Copy, currentCopies, policiesIn } from "./copies.ts";
import { isOutstanding, restingOriginal } from "./shared-stop.ts";

/** After the last one, only the next scheduled time counts: each attempt may pause or stop a database. */
const RETRY_MS = [5_000, 30_000, 300_000, 3_600_000, 14_400_000];
/** A user's request fails after this many interruptions. */
const MOST_ATTEMPTS = 3;

const nextTime = (cron: string, now: number): number =>
  cron === "" ? 0 : nextRun(Schedule.fromPartial({ cron }), now);

type Source = Pick<BackupSeries, "id" | "volume" | "nodeId" | "schedule">;

/** A backup that is overdue stays so when its schedule changes. */
const updated = (tx: ReadTx, source: Source, now: number): BackupSeries => {
  const before = tx.get("backup", source.id) ?? BackupSeries.fromPartial({});
  const repository = tx.cluster()?.spec?.backup?.repository ?? "";
  const isOverdue = source.schedule !== "" && before.dueAt > 0 && before.dueAt <= now;
  const dueAt = source.schedule === before.schedule || isOverdue ? before.dueAt : nextTime(source.schedule, now);
  const moved = repository !== before.repository && {
    last: undefined,
    failure: undefined,
    cleanupError: "",
    verified: [],
    check: undefined,
  };
  return { ...before, ...source, dueAt, repository, ...moved };
};

/** The series of the volumes that are not excluded, and those that `alsoWanted` selects. */
const sourcesOf = (tx: ReadTx, names: ReadonlySet<string>, alsoWanted: (copy: Copy) => boolean): Source[] => {
  const settings = tx.cluster()?.spec?.backup;
  // Without a repository, only those fail that have asked for backups.
  const policies = settings ? allPoliciesIn(tx) : policiesIn(tx);
  const common = clusterSchedule(settings);
  const volumes = currentCopies(tx, (name) => names.has(name) || policies.concerns(name)).flatMap((copy) => {
    const policy = policies.of(copy)[0]?.policy;
    const isSaved = policy !== undefined && !policy.isExcluded;
    if (!isSaved && !alsoWanted(copy)) return [];
    const schedule = isSaved ? policy.schedule || common : "";
    return { id: copy.series, volume: copy.volume, nodeId: copy.node.id, schedule };
  });
  return settings ? [...volumes, { id: STATE_SERIES, volume: "", nodeId: "", schedule: common }] : volumes;
};

/** The snapshot from which a recovery has made this volume. */
const recoveredSnapshot = (tx: ReadTx, source: Source): BackupSnapshot | undefined => {
  const restore = Iterator.from(tx.all("restore")).find(
    ({ series, nodeId, isRecovery, phase }) =>
      series === source.id && nodeId === source.nodeId && isRecovery && phase <= RestorePhase.RESTORE_DONE,
  );
  if (!restore?.snapshot) return undefined;
  const { snapshot: id, snapshotAt: at, series, volume, owners, bytes } = restore;
  const { createdAt } = tx.get("volume", volumeId(source.nodeId, volume))!;
  return BackupSnapshot.fromPartial({ id, at, series, volume, owners, bytes, createdAt, clusterId: tx.cluster()!.id });
};

/**
 * Makes the records follow the volumes and their policies.
 * @param isRunning whether this leader is saving the series. Otherwise its tasks must not wait
 */
export const updateSeries = (tx: Tx, now: number, isRunning: (id: string) => boolean): void => {
  const left = new Map([...tx.all("backup")].map((series) => [series.id, series]));
  const names = new Set([...left.values()].map(({ volume }) => volume));
  for (const source of sourcesOf(tx, names, ({ series }) => left.has(series))) {
    const next = updated(tx, source, now);
    if (left.get(next.id)?.nodeId !== next.nodeId) next.last ??= recoveredSnapshot(tx, source);
    next.original = restingOriginal(tx, next);
    next.holdsTasks &&= isRunning(next.id);
    if (next.budgetWait !== undefined && !isRunning(next.id)) next.budgetWait = undefined;
    if (!sameData(next, left.get(next.id))) tx.put("backup", next);
    left.delete(next.id);
  }
  for (const id of left.keys()) tx.delete("backup", id);
};

/** Must run alone. Throws TswarmError: conflict (no repository), not_found. */
export const requestBackups = (tx: Tx, now: number, volumes: readonly string[]): BackupSeries[] => {
  repositoryOf(tx);
  const names = new Set(volumes);
  const sources = sourcesOf(tx, names, ({ volume }) => names.has(volume)).filter(
    ({ id, volume }) => names.size === 0 || (names.has(volume) && id !== STATE_SERIES),
  );
  const missing = volumes.find((name) => !sources.some(({ volume }) => volume === name));
  if (missing !== undefined)
    throw fieldError("not_found", "volume", `there is no volume ${missing}`, "See `tsctl volume ls`");
  return sources.map((source) => {
    const before = updated(tx, source, now);
    const failure = before.failure && { ...before.failure, attempts: 0, retryAt: 0 };
    const next = { ...before, requested: before.requested + 1, failure };
    tx.put("backup", next);
    return next;
  });
};

/** Must run alone. Throws `not_found` if no backup of the volume is outstanding. */
export const cancelBackups = (tx: Tx, now: number, volume: string): BackupSeries[] => {
  const found = [...tx.all("backup")].filter(
    (series) => series.id !== STATE_SERIES && series.volume === volume && isOutstanding(series, now),
  );
  if (found.length === 0)
    throw fieldError("not_found", "volume", `no backup of ${volume} runs or waits`, "See `tsctl backup status`");
  return found.map((series) => {
    // It counts as a request that is answered at once. That ends the job, also a scheduled one.
    const requested = series.requested + 1;
    const failure = { reason: "it was cancelled", since: series.failure?.since ?? now, attempts: 0, retryAt: 0 };
    const next = {
      ...series,
      requested,
      answered: requested,
      failure,
      dueAt: nextTime(series.schedule, now),
      budgetWait: undefined,
      original: undefined,
    };
    tx.put("backup", next);
    return next;
  });
};

/** When the next attempt begins (ms). Undefined if none is planned. */
export const nextAttempt = (series: BackupSeries): number | undefined => {
  const retryAt = series.failure?.retryAt ?? 0;
  if (isRequested(series)) return retryAt;
  return series.dueAt === 0 ? undefined : Math.max(series.dueAt, retryAt);
};

export const nextFailure = (before: BackupFailure | undefined, reason: string, now: number): BackupFailure => {
  const attempts = (before?.attempts ?? 0) + 1;
  return {
    reason,
    attempts,
    since: before?.since ?? now,
    retryAt: now + RETRY_MS[Math.min(attempts, RETRY_MS.length) - 1]!,
  };
};

/** `requested` is as it was when the attempt began. */
export type Attempt = { readonly requested: number; readonly beganAt: number; readonly now: number };

export const afterSuccess = (series: BackupSeries, attempt: Attempt, last: BackupSnapshot): BackupSeries => ({
  ...series,
  last,
  answered: attempt.requested,
  dueAt: nextTime(series.schedule, attempt.now),
  durationMs: Math.max(attempt.now - attempt.beganAt, 0),
  failure: undefined,
  budgetWait: undefined,
  original: undefined,
  // An old copy has the identity of the lost volume, so its snapshots would push out the newer data.
  needsCleanup: !last.followsLoss,
});

export const afterFailure = (
  series: BackupSeries,
  attempt: Attempt,
  reason: string,
  isPassing: boolean,
): BackupSeries => {
  const failure = nextFailure(series.failure, reason, attempt.now);
  const scheduled = nextTime(series.schedule, attempt.now) || failure.retryAt;
  const retryAt = failure.attempts > RETRY_MS.length ? scheduled : Math.min(failure.retryAt, scheduled);
  const answered = isPassing && failure.attempts < MOST_ATTEMPTS ? series.answered : attempt.requested;
  return { ...series, answered, failure: { ...failure, retryAt }, budgetWait: undefined, original: undefined };
};

/** Whether the state has a schedule, and its last backup has succeeded. */
export const isStateSaved = (tx: Pick<ReadTx, "get">): boolean => {
  const series = tx.get("backup", STATE_SERIES);
  return series?.last !== undefined && series.schedule !== "" && !isFailing(series);
};

export const troubledSeries = (tx: Pick<ReadTx, "all">, now: number): BackupSeries[] =>
  [...tx.all("backup")].filter(
    (series) =>
      isFailing(series) ||
      isUnsaved(series) ||
      lateAt(series) <= now ||
      series.cleanupError !== "" ||
      hasFailedCheck(series) ||
      unsavedImages(series).length > 0,
  );

/** Does nothing if the series is gone. */
export const changeSeries = (tx: Tx, id: string, next: (series: BackupSeries) => BackupSeries): void => {
  const series = tx.get("backup", id);
  if (series !== undefined) tx.put("backup", next(series));
};
