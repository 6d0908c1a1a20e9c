// Gives each service the `x-backup` of its mounts, and of the volumes that it mounts.

import { sameData } from "#base/same-data.ts";
import type { BackupPolicy } from "#proto/gen/types.ts";
import { dataOfService } from "#proto/model/data.ts";
import { policyKey } from "#specs/backup-policy.ts";
import { stackBackup } from "#specs/stack/read-backup.ts";
import { addIssue, type Findings, valueAt } from "#specs/stack/reader.ts";
import { mountsOf, type StackService } from "#specs/stack/service/stack-service.ts";

/** `x-backup` of a mount replaces that of its volume. */
const policiesOf = (service: StackService, ofVolumes: ReadonlyMap<string, BackupPolicy>): BackupPolicy[] => {
  const data = dataOfService(service);
  const policies = new Map(data.map((mount) => [policyKey(mount), ofVolumes.get(policyKey(mount))]));
  for (const { item, at } of mountsOf(service)) {
    const written = at && valueAt(at, "x-backup");
    if (written === undefined) continue;
    const key = data.filter(({ target }) => target === item.target).map(policyKey)[0];
    const policy = stackBackup(key ?? item.target, written);
    if (policy === undefined) continue;
    if (key !== undefined) policies.set(key, policy);
    else if (!policy.isExcluded) addIssue(written, "the mount has no data on a node", "Remove x-backup");
  }
  return [...policies.values()].filter((policy) => policy !== undefined);
};

export const withBackups = <Service extends StackService>(
  services: readonly Service[],
  volumes: Iterable<{ readonly backup?: BackupPolicy | undefined }>,
  found: Findings,
): Service[] => {
  const written = [...volumes].flatMap(({ backup }) => backup ?? []);
  const policies = new Map(written.map((policy) => [policy.volume, policy]));
  for (const { volume } of written.filter((policy) => !sameData(policy, policies.get(policy.volume))))
    found.warnings.add(`Several volumes are named ${volume}, and only the last x-backup has an effect. Keep one`);
  const unused = new Set(policies.values().flatMap(({ volume, isExcluded }) => (isExcluded ? [] : [volume])));
  const result = services.map((service) => {
    for (const { source } of dataOfService(service)) unused.delete(source);
    return { ...service, spec: { ...service.spec, backups: policiesOf(service, policies) } };
  });
  for (const name of unused) found.warnings.add(`x-backup of ${name} has no effect, because no service mounts it`);
  return result;
};
