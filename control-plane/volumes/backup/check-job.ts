// The job that checks the repository on a schedule. Backups and restores run beside it, and only the cleanup waits.

import type { ReadTx } from "#control-plane/state/types.ts";
import { type Job, type JobContext, write } from "#control-plane/volumes/job.ts";
import { Schedule } from "#proto/gen/types.ts";
import { STATE_SERIES } from "#proto/model/backup.ts";
import { DEFAULT_CHECK_SCHEDULE } from "#proto/model/backup-checks.ts";
import { nextRun } from "#specs/schedule.ts";
import { changeCheck, lastCheck } from "./damage.ts";
import { type Verifying, verifyLatest, verifyRepository } from "./verify.ts";

/** After a check that has come to no result. */
const RETRY_MS = 3_600_000;
const NEVER = Number.POSITIVE_INFINITY;

export const verifyingIn = (context: JobContext): Verifying => ({
  state: context.replicated.state,
  signal: context.signal,
  write: (operation) => write(context, operation),
});

/** ms. It stays in the past while the check runs. */
export const nextCheck = (tx: ReadTx): number => {
  const cron = tx.cluster()?.spec?.backup?.checkSchedule ?? DEFAULT_CHECK_SCHEDULE;
  const setUpAt = tx.get("backup", STATE_SERIES)?.meta?.createdAt;
  if (cron === "" || setUpAt === undefined) return NEVER;
  const { triedAt, error, isWanted } = lastCheck(tx);
  if (isWanted) return 0;
  const scheduled = nextRun(Schedule.fromPartial({ cron }), triedAt || setUpAt) || NEVER;
  return error === "" ? scheduled : Math.min(scheduled, triedAt + RETRY_MS);
};

const run = async (context: JobContext): Promise<void> => {
  const verifying = verifyingIn(context);
  // restic names damaged files of the repository, but users must know which volumes need them.
  if ((await verifyRepository(verifying)) !== "") await Array.fromAsync(verifyLatest(verifying, { volumes: [] }));
};

const fail: Job["fail"] = (tx, now, { message }) => changeCheck(tx, { triedAt: now, error: message, isWanted: false });

/** Without a further attempt, its finding would stay. */
const forgetFailure = (context: JobContext): Promise<void> => write(context, (tx) => changeCheck(tx, { error: "" }));

export const checkJobs = (tx: ReadTx): Job[] => {
  const at = nextCheck(tx);
  if (at !== NEVER) return [{ key: `check ${tx.cluster()?.spec?.backup?.repository}`, at, locks: [], run, fail }];
  return lastCheck(tx).error === "" ? [] : [{ key: "end checks", at: 0, locks: [], run: forgetFailure, fail }];
};
