// Opens the state of a snapshot. Workers can write snapshots too, so only its seal shows that a manager has saved it.

import { createReadStream, lstatSync } from "node:fs";
import { fieldError } from "#base/errors.ts";
import { passwordOf } from "#base/restic-repository.ts";
import { repositoryWith } from "#control-plane/operations/cluster/backup-settings.ts";
import { type Backup, decodeBackup, openBackup, openWithPassword } from "#control-plane/store/backup-file/format.ts";
import type { RestoreRepository } from "#proto/gen/node.ts";
import type { BackupSnapshot } from "#proto/gen/types.ts";

/** Between the moment of a state and the start of restic, on the same clock. */
const LONGEST_SAVE_MS = 900_000;

const timeText = (at: number): string => new Date(at).toISOString();

const unseal = async (backup: Backup, about: string, given: RestoreRepository, unlockKey: string): Promise<Backup> => {
  if (backup.needsPassword) {
    const secrets = { "--secret-file": given.secret, "--former-secret-file": given.formerSecret };
    for (const [field, secret] of Object.entries(secrets)) {
      if (secret === undefined) continue;
      const opened = await openWithPassword(backup, passwordOf(repositoryWith(given.url, Buffer.from(secret), field)));
      if (opened !== undefined) return opened;
    }
    throw fieldError(
      "invalid",
      given.formerSecret === undefined ? "--secret-file" : "--former-secret-file",
      `the state in ${about} is sealed with another password`,
      "If the password was changed since, add --former-secret-file with the one of that time. Otherwise a worker may have forged it: choose another one with --snapshot",
    );
  }
  if (backup.sealed) return openBackup(backup, unlockKey);
  if (given.allowsUnsealed) return backup;
  throw fieldError(
    "conflict",
    "snapshot",
    `the state in ${about} is not sealed, so any worker could have written it`,
    "If a release before 0.5.0 has saved it, and you trust the former workers, add --allow-unsealed. Otherwise choose another one with --snapshot",
  );
};

/**
 * Throws `forbidden` if it needs another unlock key, and `invalid` or `conflict` if it can't be trusted.
 * @param path the file that restic has restored
 */
export const openSavedState = async (
  path: string,
  snapshot: BackupSnapshot,
  given: RestoreRepository,
  unlockKey: string,
): Promise<Backup> => {
  const about = `snapshot ${snapshot.id} of ${timeText(snapshot.at)}`;
  if (!lstatSync(path, { throwIfNoEntry: false })?.isFile())
    throw fieldError("invalid", "snapshot", `${about} has no file with a state`, "Choose another one with --snapshot");
  const backup = await unseal(await decodeBackup(createReadStream(path)), about, given, unlockKey);
  // The seal covers the time in the header, but not that of the snapshot.
  const { createdAt } = backup.header;
  const isNamed = given.snapshot !== "" && snapshot.id.startsWith(given.snapshot.slice(0, snapshot.id.length));
  if (snapshot.at - createdAt > LONGEST_SAVE_MS && !isNamed)
    throw fieldError(
      "conflict",
      "snapshot",
      `${about} has the older state of ${timeText(createdAt)}, so a worker may have copied it`,
      `Choose another one with --snapshot, or confirm this one with --snapshot ${snapshot.id}`,
    );
  return backup;
};
