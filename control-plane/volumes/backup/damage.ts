// Records what checks have found. Snapshots share their blocks, so damage in one counts as damage of the whole repository,
// until a check has read all of it without an error.

import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { Job } from "#control-plane/volumes/job.ts";
import { changeSeries } from "#control-plane/volumes/series.ts";
import { type BackupSnapshot, RepositoryCheck, type VerifiedSnapshot } from "#proto/gen/types.ts";
import { STATE_SERIES } from "#proto/model/backup.ts";
import { argsOf } from "#proto/model/reasons.ts";

export const lastCheck = (tx: Pick<ReadTx, "get">): RepositoryCheck =>
  tx.get("backup", STATE_SERIES)?.check ?? RepositoryCheck.fromPartial({});

export const isDamaged = (tx: Pick<ReadTx, "get">): boolean => lastCheck(tx).damage !== "";

export const changeCheck = (tx: Tx, changes: Partial<RepositoryCheck>): void =>
  changeSeries(tx, STATE_SERIES, (series) => ({ ...series, check: { ...lastCheck(tx), ...changes } }));

const MAX_REASON_LENGTH = 2_000;

const noteDamage = (tx: Tx, now: number, reason: string): void => {
  if (!isDamaged(tx)) changeCheck(tx, { damage: reason.slice(0, MAX_REASON_LENGTH), damagedSince: now });
};

/** Lets a job that reads snapshots record the damage at which it fails. */
export const notingDamage = (job: Job): Job => ({
  ...job,
  fail(tx, now, error) {
    job.fail(tx, now, error);
    if (argsOf(error.info, "repository_damaged")) noteDamage(tx, now, error.message);
  },
});

/** Images share the record of the state. */
const recordOf = ({ volume, series }: BackupSnapshot): string => (volume === "" ? STATE_SERIES : series);

/** The last result for the series of this snapshot. It may be that of an earlier snapshot. */
export const lastVerified = (tx: ReadTx, snapshot: BackupSnapshot): VerifiedSnapshot | undefined =>
  tx.get("backup", recordOf(snapshot))?.verified.find(({ series }) => series === snapshot.series);

export const noteVerified = (tx: Tx, now: number, snapshot: BackupSnapshot, damage: string): void => {
  const result = { series: snapshot.series, snapshot: snapshot.id, at: now, damage };
  changeSeries(tx, recordOf(snapshot), (record) => {
    const current = new Set([record.id, ...record.images.map((image) => image.snapshot?.series)]);
    const others = record.verified.filter(({ series }) => series !== result.series && current.has(series));
    return { ...record, verified: [...others, result] };
  });
  if (damage !== "") noteDamage(tx, now, damage);
};

/** @param isWhole whether it has read all data */
export const noteChecked = (tx: Tx, now: number, damage: string, isWhole: boolean): void => {
  const { count, damagedSince } = lastCheck(tx);
  changeCheck(tx, { at: now, triedAt: now, error: "", isWanted: false, count: count + 1 });
  if (damage !== "") changeCheck(tx, { damage, damagedSince: damagedSince || now });
  if (damage !== "" || !isWhole) return;
  changeCheck(tx, { damage: "", damagedSince: 0 });
  for (const series of [...tx.all("backup")]) {
    const verified = series.verified.filter((result) => result.damage === "");
    if (verified.length < series.verified.length) tx.put("backup", { ...series, verified });
  }
};
