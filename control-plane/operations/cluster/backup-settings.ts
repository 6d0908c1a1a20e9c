// Validates the cluster's settings for backups, and guards the secret that they name.
import { fieldError } from "#base/errors.ts";
import { passwordOf, type Repository, readResticSecret, urlProblem } from "#base/restic-repository.ts";
import { isUpgrading } from "#control-plane/state/node-versions.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { BackupSettings, ServiceSpec, SharedFile } from "#proto/gen/types.ts";
import { KEEP_FORMER_PASSWORD, STATE_SERIES } from "#proto/model/backup.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { noSuch } from "#proto/model/reasons.ts";
import type { Issues } from "#specs/issues.ts";
import { checkCron } from "#specs/schedule.ts";

const SET_REPOSITORY = "Set one: tsctl cluster update --backup-repository URL --backup-secret NAME";

export const checkBackupSettings = (issues: Issues, tx: ReadTx, settings: BackupSettings | undefined): void => {
  if (settings === undefined) return;
  const { repository, secret: name, schedule } = settings;
  const wrongUrl = urlProblem(repository);
  if (wrongUrl) issues.add("backup.repository", wrongUrl.reason, wrongUrl.remedy);
  if (schedule !== "") checkCron(issues, "backup.schedule", schedule);
  if (settings.checkSchedule) checkCron(issues, "backup.checkSchedule", settings.checkSchedule);
  const secret = tx.fileByName("secret", name);
  if (secret === undefined) {
    const reason = name === "" ? "it is missing" : noSuch("secret", name);
    issues.add("backup.secret", reason, "Name a secret with a line RESTIC_PASSWORD=…, see tsctl secret create");
    return;
  }
  const read = readResticSecret(secret.spec!.data);
  if ("reason" in read) issues.add("backup.secret", `secret ${name} ${read.reason}`, read.remedy);
  const reason = `secret ${name} belongs to a stack, whose deployment could change or remove it`;
  issues.check(stackOf(secret) === "", "backup.secret", reason, "Create one with tsctl secret create");
};

/** Throws `invalid` if the data is no secret for restic. */
export const repositoryWith = (url: string, secret: Buffer, field: string): Repository => {
  const read = readResticSecret(secret);
  if ("reason" in read) throw fieldError("invalid", field, `the secret ${read.reason}`, read.remedy);
  return { url, variables: Object.fromEntries(read) };
};

/** Throws `conflict` if there is none. */
export const repositoryOf = (tx: ReadTx, settings = tx.cluster()?.spec?.backup): Repository => {
  if (settings === undefined)
    throw fieldError("conflict", "cluster", "it has no repository for backups", SET_REPOSITORY);
  const data = tx.fileByName("secret", settings.secret)?.spec?.data;
  return repositoryWith(settings.repository, data ?? Buffer.alloc(0), "backup.secret");
};

export const isBackupSecret = (tx: ReadTx, { id }: SharedFile): boolean => {
  const name = tx.cluster()?.spec?.backup?.secret;
  return name !== undefined && tx.fileByName("secret", name)?.id === id;
};

/** With autolock, a password that workers have seen would protect the saved state less than the unlock key does. */
export const sealsWithUnlockKey = (tx: ReadTx): boolean => {
  const { isBackupPasswordExposed = false, unlockKey } = tx.cluster()!;
  return isBackupPasswordExposed && unlockKey !== "";
};

const CHANGE_AGAIN =
  "the upgrade is not complete, so workers may see the new password too. Change it again when all nodes are upgraded";

/** Another password retires an exposed one, and requests a backup of the state. Returns warnings. */
const notePassword = (tx: Tx, before: Repository, after: Repository): string[] => {
  if (passwordOf(before) === passwordOf(after)) return [];
  const cluster = tx.cluster()!;
  // A leader of the previous release would send the new password to workers too.
  if (cluster.isBackupPasswordExposed && !isUpgrading(tx))
    tx.put("cluster", { ...cluster, isBackupPasswordExposed: undefined });
  const warnings = tx.cluster()!.isBackupPasswordExposed ? [CHANGE_AGAIN] : [];
  const series = tx.get("backup", STATE_SERIES);
  if (series === undefined || before.url !== after.url) return warnings;
  const failure = series.failure && { ...series.failure, attempts: 0, retryAt: 0 };
  tx.put("backup", { ...series, requested: series.requested + 1, failure });
  if (sealsWithUnlockKey(tx)) return warnings;
  return [`the state is now saved with the new password. ${KEEP_FORMER_PASSWORD}`, ...warnings];
};

/** Must be called before a secret gets this data. Returns warnings. */
export const noteBackupRotation = (tx: Tx, secret: SharedFile, data: Buffer): string[] => {
  if (!isBackupSecret(tx, secret)) return [];
  const before = repositoryOf(tx);
  return notePassword(tx, before, repositoryWith(before.url, data, "data"));
};

/** Must be called after the cluster's settings have changed. Returns warnings. */
export const noteBackupSettings = (tx: Tx, before: BackupSettings | undefined): string[] => {
  const after = tx.cluster()!.spec!.backup;
  if (before === undefined || after === undefined || before.secret === after.secret) return [];
  return notePassword(tx, repositoryOf(tx, before), repositoryOf(tx, after));
};

/** Throws `conflict` if the settings name the secret. */
export const refuseBackupSecret = (tx: ReadTx, secret: SharedFile): void => {
  if (!isBackupSecret(tx, secret)) return;
  const reason = `${objectName(secret)} is the cluster's --backup-secret`;
  throw fieldError("conflict", "secret", reason, "First change that setting with `tsctl cluster update`");
};

export const backupWarnings = (tx: ReadTx, { backups }: ServiceSpec): string[] =>
  tx.cluster()?.spec?.backup
    ? []
    : backups
        .filter(({ isExcluded }) => !isExcluded)
        .map(({ volume }) => `volume ${volume} has x-backup, but the cluster has no repository. ${SET_REPOSITORY}`);
