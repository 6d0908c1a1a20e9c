// Reads the value of `x-backup`.

import { type BackupPolicy, Retention } from "#proto/gen/types.ts";
import { CONSISTENCIES, checkBackupPolicy, excludingPolicy, RETENTION_KEYS } from "#specs/backup-policy.ts";
import { Issues } from "#specs/issues.ts";
import { BACKUP, RETENTION } from "#specs/stack/keys.ts";
import { addIssue, count, fields, isNothing, oneOf, text, texts, type Value, valueAt } from "#specs/stack/reader.ts";
import { isFalse, unlessSwitchedOff } from "#specs/stack/switched-off.ts";

/** As for health checks, a string is a command of the shell. */
const commandOf = (value: Value | undefined): string[] => {
  if (value?.node.kind !== "text") return texts(value);
  return text(value).trim() === "" ? [] : ["/bin/sh", "-c", text(value)];
};

const retentionOf = (value: Value): Retention => {
  const given = fields(value, RETENTION);
  return Retention.fromPartial(Object.fromEntries(RETENTION_KEYS.map((key) => [key, count(given[key], 0)])));
};

export const stackBackup = (volume: string, written: Value | undefined): BackupPolicy | undefined => {
  if (isFalse(written)) return excludingPolicy(volume);
  const value = unlessSwitchedOff(written);
  if (value === undefined) return undefined;
  const given = fields(value, BACKUP);
  const policy = {
    volume,
    schedule: text(given.schedule),
    keep: isNothing(given.keep) ? undefined : retentionOf(given.keep),
    consistent: oneOf<string>(given.consistent, CONSISTENCIES, "pause"),
    before: commandOf(given.before),
  };
  const issues = new Issues();
  checkBackupPolicy(issues, "", policy);
  for (const { field, reason, remedy } of issues.list) {
    const at = field.split(".").reduce((outer, key) => valueAt(outer, key) ?? outer, value);
    addIssue(at, reason, remedy);
  }
  if (volume.includes(".Task.ID"))
    value.found.warnings.add(
      `x-backup of ${volume} has no effect, because each task gets a new volume. Name it with {{.Task.Slot}}`,
    );
  return policy;
};
