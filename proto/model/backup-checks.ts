// Questions about the checks of the repository for backups.
import type { BackupSeries } from "#proto/gen/types.ts";

export const DEFAULT_CHECK_SCHEDULE = "0 4 * * 0";

/** Why the latest snapshots of the series can't be restored. Empty if no damage is known. */
export const snapshotDamage = ({ verified }: BackupSeries): string =>
  verified.find(({ damage }) => damage !== "")?.damage ?? "";

export const hasFailedCheck = (series: BackupSeries): boolean =>
  Boolean(snapshotDamage(series) || series.check?.damage || series.check?.error);

/** The images of services that the last backup of the state lacks. Without a schedule, only its command reports them. */
export const unsavedImages = ({ images, schedule }: BackupSeries): string[] =>
  images.flatMap(({ name, error, isInUse }) => (schedule && isInUse && error ? `${name} (${error})` : []));
