// The flags of `cluster update` for backups.

import type { Command } from "commander";
import { fieldError } from "#base/errors.ts";
import { isFolder } from "#base/restic-repository.ts";
import type { BackupSettings } from "#proto/gen/types.ts";
import { DEFAULT_SCHEDULE } from "#proto/model/backup.ts";
import { DEFAULT_CHECK_SCHEDULE } from "#proto/model/backup-checks.ts";
import { readFlags } from "#specs/flags/amounts.ts";
import { readSwitch } from "#tsctl/cluster/route-flags.ts";

export type BackupFlags = {
  readonly backupRepository?: string;
  readonly backupSecret?: string;
  readonly backupSchedule?: string;
  readonly backupCheckSchedule?: string;
  readonly backupImages?: string | true;
  readonly backupRetention?: string | true;
};

export const backupOptions = (command: Command): Command =>
  command
    .option(
      "--backup-check-schedule <cron>",
      `when to read a part of the repository to find damage, in UTC (default "${DEFAULT_CHECK_SCHEDULE}"). "none" ends it`,
    )
    .option("--backup-images [true|false]", "save the images of services with the state (default true)")
    .option(
      "--backup-repository <url>",
      'restic repository for backups: a folder on all nodes, sftp:user@host:/path or s3:URL/bucket. "none" ends backups',
    )
    .option(
      "--backup-retention [true|false]",
      "remove old snapshots (default true). Use false for storage that forbids deletion",
    )
    .option(
      "--backup-schedule <cron>",
      `when to save the state, and all volumes without a schedule of their own, in UTC (default "${DEFAULT_SCHEDULE}"). "none" ends it`,
    )
    .option("--backup-secret <secret>", "secret with the variables of restic, such as a line RESTIC_PASSWORD=…");

const checkScheduleOf = (given: string | undefined): string | undefined => {
  if (given === "")
    throw fieldError("invalid", "--backup-check-schedule", "it is empty", "To end the checks, write none");
  return given === "none" ? "" : given;
};

/** Flags that are not given keep their part of the setting. */
export const changedBackup = (before: BackupSettings | undefined, flags: BackupFlags): BackupSettings | undefined => {
  const { backupRepository: repository = before?.repository, backupSecret, backupSchedule } = flags;
  if (repository === "none") return undefined;
  if (repository === undefined) {
    if (!Object.keys(flags).some((name) => name.startsWith("backup"))) return undefined;
    throw fieldError("invalid", "--backup-repository", "the cluster has none", "Add --backup-repository URL");
  }
  const isUnscheduled = backupSchedule === undefined ? before?.isUnscheduled : backupSchedule === "none";
  const checkSchedule = checkScheduleOf(flags.backupCheckSchedule) ?? before?.checkSchedule;
  const removes =
    readFlags((read) => readSwitch(read, "--backup-retention", flags.backupRetention)) ?? !before?.keepsAll;
  const savesImages =
    readFlags((read) => readSwitch(read, "--backup-images", flags.backupImages)) ?? !before?.withoutImages;
  return {
    ...before,
    repository,
    secret: backupSecret ?? before?.secret ?? "",
    schedule: isUnscheduled ? "" : (backupSchedule ?? before?.schedule ?? ""),
    isUnscheduled: isUnscheduled || undefined,
    checkSchedule,
    withoutImages: savesImages ? undefined : true,
    keepsAll: removes ? undefined : true,
  };
};

export const backupWarnings = (
  before: BackupSettings | undefined,
  settings: BackupSettings | undefined,
  flags: BackupFlags,
): string[] => {
  if (settings === undefined || flags.backupRepository === undefined) return [];
  const { repository } = settings;
  return [
    ...(before && before.repository !== repository ? [`the snapshots in ${before.repository} are no longer used`] : []),
    ...(isFolder(repository)
      ? [`${repository} must be the same folder on all nodes, such as an NFS mount, and must outlive them`]
      : []),
  ];
};
