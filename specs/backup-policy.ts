// `x-backup` of a volume. The services that mount the volume carry it, because volumes are not objects in the state.
import { BackupPolicy, type Mount, type Retention, type ServiceSpec } from "#proto/gen/types.ts";
import { type DataMount, dataOfService } from "#proto/model/data.ts";
import type { Issues } from "./issues.ts";
import { checkCron } from "./schedule.ts";

export const CONSISTENCIES = { pause: "pause", stop: "stop", none: "none" } as const;

export const RETENTION_KEYS = ["last", "hourly", "daily", "weekly", "monthly", "yearly"] as const;

export const MOST_KEPT = 100_000;

/** With the value "false", on a mount of a volume or on a service, it stands for `x-backup: false`. */
export const BACKUP_LABEL = "tswarm.backup";

export const defaultPolicy = (volume: string): BackupPolicy =>
  BackupPolicy.fromPartial({ volume, consistent: "pause" });

export const excludingPolicy = (volume: string): BackupPolicy => ({ ...defaultPolicy(volume), isExcluded: true });

/** For a mount without `x-backup`. */
export const impliedPolicy = ({ annotations }: ServiceSpec, { source, labels }: Mount): BackupPolicy =>
  (labels[BACKUP_LABEL] ?? annotations?.labels[BACKUP_LABEL]) === "false"
    ? excludingPolicy(source)
    : defaultPolicy(source);

/** The values that `BackupPolicy.volume` can have. */
const policyKeys = (spec: ServiceSpec): string[] => dataOfService({ spec }).map(policyKey);

/** The names of other volumes are derived, and may differ from cluster to cluster. */
export const policyKey = ({ kind, source, target }: DataMount): string => (kind === "named" ? source : target);

/** The rules that keep any snapshot. */
export const retentionRules = (keep: Retention | undefined): [key: string, count: number][] =>
  RETENTION_KEYS.flatMap((key) => (keep?.[key] ? [[key, keep[key]]] : []));

export const checkBackupPolicy = (issues: Issues, field: string, policy: BackupPolicy): void => {
  const { schedule, keep, consistent } = policy;
  if (schedule !== "") checkCron(issues, `${field}.schedule`, schedule);
  const isKnown = Object.hasOwn(CONSISTENCIES, consistent);
  issues.check(isKnown, `${field}.consistent`, `it is ${JSON.stringify(consistent)}`, "Use pause, stop or none");
  const rules = retentionRules(keep);
  const remedy = "Write it like { daily: 7 }, or leave it out";
  issues.check(keep === undefined || rules.length > 0, `${field}.keep`, "it keeps no snapshot", remedy);
  for (const [key, count] of rules)
    issues.check(count <= MOST_KEPT, `${field}.keep.${key}`, `it is ${count}`, `Use at most ${MOST_KEPT}`);
};

export const checkBackupPolicies = (issues: Issues, spec: ServiceSpec): void => {
  const left = new Set(policyKeys(spec));
  for (const [i, policy] of spec.backups.entries()) {
    const reason = `${JSON.stringify(policy.volume)} is not mounted, has no data on a node, or is named twice`;
    issues.check(left.delete(policy.volume), `backups[${i}].volume`, reason, "Name each volume of the service once");
    checkBackupPolicy(issues, `backups[${i}]`, policy);
  }
};

/** Without the policies of volumes that the service no longer mounts. */
export const policiesInUse = (spec: ServiceSpec): BackupPolicy[] => {
  const keys = spec.backups.length === 0 ? [] : policyKeys(spec);
  const isMounted = (volume: string): boolean =>
    spec.task?.container?.mounts.some(({ source }) => source === volume) ?? false;
  return spec.backups.filter(({ volume }) => (volume.startsWith("/") ? keys.includes(volume) : isMounted(volume)));
};

export const backupPolicyText = ({ volume, schedule, keep, consistent, before, isExcluded }: BackupPolicy): string => {
  if (isExcluded) return `${volume}: false`;
  return [
    `${volume}: ${schedule || "the cluster's schedule"}`,
    consistent,
    ...retentionRules(keep).map(([key, count]) => `keep ${key} ${count}`),
    ...(before.length === 0 ? [] : [`before ${JSON.stringify(before)}`]),
  ].join(", ");
};
