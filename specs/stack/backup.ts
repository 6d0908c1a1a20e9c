// Reads `x-backup` of a volume, and gives it to the services that mount the volume.

import { sameData } from "#base/same-data.ts";
import { type BackupPolicy, Retention, type ServiceSpec } from "#proto/gen/types.ts";
import { isLocalVolume } from "#proto/model/data.ts";
import { CONSISTENCIES, checkBackupPolicy, RETENTION_KEYS } from "#specs/backup-policy.ts";
import { Issues } from "#specs/issues.ts";
import { BACKUP, RETENTION } from "#specs/stack/keys.ts";
import {
  addIssue,
  count,
  type Findings,
  fields,
  isNothing,
  oneOf,
  text,
  texts,
  type Value,
  valueAt,
} from "#specs/stack/reader.ts";

/** As for health checks, a string is a command of the shell. */
const commandOf = (value: Value | undefined): string[] => {
  if (value?.node.kind !== "text") return texts(value);
  return text(value).trim() === "" ? [] : ["/bin/sh", "-c", text(value)];
};

const retentionOf = (value: Value): Retention => {
  const given = fields(value, RETENTION);
  return Retention.fromPartial(Object.fromEntries(RETENTION_KEYS.map((key) => [key, count(given[key], 0)])));
};

export const stackBackup = (volume: string, value: Value | undefined): BackupPolicy | undefined => {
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
  if (policy.schedule === "")
    value.found.warnings.add(`x-backup of ${volume} has no schedule, so only tsctl backup now saves the volume`);
  if (volume.includes(".Task.ID"))
    value.found.warnings.add(
      `x-backup of ${volume} has no effect, because each task gets a new volume. Name it with {{.Task.Slot}}`,
    );
  return policy;
};

export const withBackups = <Service extends { readonly spec: ServiceSpec }>(
  services: readonly Service[],
  volumes: Iterable<{ readonly backup?: BackupPolicy | undefined }>,
  found: Findings,
): Service[] => {
  const written = [...volumes].flatMap(({ backup }) => backup ?? []);
  const policies = new Map(written.map((policy) => [policy.volume, policy]));
  for (const { volume } of written.filter((policy) => !sameData(policy, policies.get(policy.volume))))
    found.warnings.add(`Several volumes are named ${volume}, and only the last x-backup has an effect. Keep one`);
  const unused = new Set(policies.keys());
  const result = services.map((service) => {
    const names = new Set(service.spec.task!.container!.mounts.filter(isLocalVolume).map(({ source }) => source));
    for (const name of names) unused.delete(name);
    return { ...service, spec: { ...service.spec, backups: [...names].flatMap((name) => policies.get(name) ?? []) } };
  });
  for (const name of unused) found.warnings.add(`x-backup of ${name} has no effect, because no service mounts it`);
  return result;
};
