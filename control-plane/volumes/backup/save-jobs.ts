// The jobs that save a volume or the cluster's state.

import { crc32 } from "node:zlib";
import { TswarmError } from "#base/errors.ts";
import { isPassing } from "#control-plane/nodes/dispatcher/ask-node.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { teamOf } from "#control-plane/volumes/admission.ts";
import { copyOf, policyOf } from "#control-plane/volumes/copies.ts";
import { type Job, type JobContext, write } from "#control-plane/volumes/job.ts";
import { afterFailure, afterSuccess, changeSeries, nextAttempt } from "#control-plane/volumes/series.ts";
import { awaitsMove } from "#control-plane/volumes/shared-stop.ts";
import type { BackupPolicy } from "#proto/gen/types.ts";
import { isUnfinished, STATE_SERIES } from "#proto/model/backup.ts";
import { verifyingIn } from "./check-job.ts";
import { allPoliciesIn } from "./policies.ts";
import { saveState } from "./save-state.ts";
import { type Companion, saveVolume } from "./save-volume.ts";
import { awaitBackupTurn, backupDelay, type Waited } from "./turn.ts";
import type { UnsavedChanges } from "./unsaved-changes.ts";
import { requireRestorable } from "./verify.ts";

/** An attempt ends when these settings are corrected. Keys are logged, and the command may contain a password. */
const versionOf = (policy: BackupPolicy | undefined): number =>
  crc32(JSON.stringify([policy?.consistent, policy?.before]));

const recordCompanion = async (context: JobContext, companion: Companion, beganAt: number): Promise<void> => {
  const { id, requested, answered } = companion.series;
  const end =
    "snapshot" in companion
      ? await requireRestorable(verifyingIn(context), companion.snapshot).then(
          () => companion,
          (error) => ({ error: TswarmError.from(error).message }),
        )
      : companion;
  await write(context, (tx, { now }) =>
    changeSeries(tx, id, (known) => {
      // It was cancelled meanwhile.
      if (known.answered !== answered) return known;
      const attempt = { requested, beganAt, now };
      return "snapshot" in end
        ? afterSuccess(known, attempt, end.snapshot)
        : afterFailure(known, attempt, end.error, true);
    }),
  );
};

export const saveJobs = (tx: ReadTx, now: number, waited: Waited, changes: UnsavedChanges): Job[] => {
  for (const id of waited.keys()) if (tx.get("backup", id) === undefined) waited.delete(id);
  const policies = allPoliciesIn(tx);
  const restored = new Set([...tx.all("restore")].filter(isUnfinished).map(({ series }) => series));
  const all = [...tx.all("backup")].map((series) => ({ series, found: policyOf(tx, policies, series) }));
  // A backup that stops tasks goes first, because it takes their other volumes along.
  const stops = ({ found }: (typeof all)[number]): number => Number(found?.policy.consistent === "stop");
  return all
    .sort((a, b) => stops(b) - stops(a))
    .flatMap(({ series, found }): Job | [] => {
      const { id, repository, answered, original } = series;
      const { nodeId, requested } = original ?? series;
      const plannedAt = nextAttempt(series);
      if (plannedAt === undefined || restored.has(id)) return [];
      const at = id === STATE_SERIES ? Math.min(plannedAt, changes.dueAt(series, now)) : plannedAt;
      const isUnscheduled = at < plannedAt && now < plannedAt;
      const attempt = (ended: number) => ({ requested, beganAt: now, now: ended });
      // The replicas of a service are not paused or stopped together.
      const serviceLock = `service ${found?.service.id ?? series.volume}`;
      const save: Job = {
        key: `save ${id} ${nodeId} ${repository} ${versionOf(found?.policy)}`,
        // If an attempt has just ended, the next pass releases its tasks first.
        at: series.holdsTasks ? Infinity : at,
        subject: { table: "backup", id },
        locks: [serviceLock],
        queue: {
          name: `save on ${nodeId}`,
          team: teamOf(found?.service, series.volume, copyOf(tx, series)?.record.stack),
        },
        isOutdated: () => tx.get("backup", id)?.answered !== answered,
        async run(context) {
          if (id === STATE_SERIES) changes.noteBackup();
          const saved =
            id === STATE_SERIES
              ? { snapshot: await saveState(context, isUnscheduled), companions: [] }
              : await saveVolume(context, series);
          if (saved?.snapshot === undefined) return;
          const { snapshot, companions } = saved;
          await requireRestorable(verifyingIn(context), snapshot);
          for (const companion of companions) await recordCompanion(context, companion, now);
          waited.delete(id);
          await write(context, (tx, ctx) =>
            changeSeries(tx, id, (known) => ({
              ...afterSuccess(known, attempt(ctx.now), snapshot),
              ...(isUnscheduled && { dueAt: known.dueAt }),
            })),
          );
        },
        fail(tx, ended, error) {
          waited.delete(id);
          changeSeries(tx, id, (known) => ({
            ...afterFailure(known, attempt(ended), error.message, isPassing(error)),
            holdsTasks: false,
          }));
        },
      };
      if (at > now) return save;
      if (backupDelay(tx, now, series, found) === undefined)
        return { ...save, postponed: awaitsMove(tx, now, series) ? "the move of the volume" : undefined };
      // It has the same key, so a backup that has begun goes on.
      return { ...save, isIdle: true, run: (context) => awaitBackupTurn(context, series, waited) };
    });
};
