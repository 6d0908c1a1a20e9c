// `x-backup` of a volume. The services that mount the volume carry it, because volumes are not objects in the state.
import type { BackupPolicy, Retention, ServiceSpec } from "#proto/gen/types.ts";
import { isLocalVolume } from "#proto/model/data.ts";
import type { Issues } from "./issues.ts";
import { checkCron } from "./schedule.ts";

export const CONSISTENCIES = { pause: "pause", stop: "stop", none: "none" } as const;

export const RETENTION_KEYS = ["last", "hourly", "daily", "weekly", "monthly", "yearly"] as const;

export const MOST_KEPT = 100_000;

/** The rules that keep any snapshot. */
export const retentionRules = (keep: Retention | undefined): [key: string, count: number][] =>
  RETENTION_KEYS.flatMap((key) => (keep?.[key] ? [[key, keep[key]]] : []));

export const checkBackupPolicy = (issues: Issues, field: string, policy: BackupPolicy): void => {
  const { schedule, keep, consistent } = policy;
  if (schedule !== "") checkCron(issues, `${field}.schedule`, schedule);
  const isKnown = Object.hasOwn(CONSISTENCIES, consistent);
  issues.check(isKnown, `${field}.consistent`, `it is ${JSON.stringify(consistent)}`, "Use pause, stop or none");
  const rules = retentionRules(keep);
  const remedy = "Write it like { daily: 7 }, or leave it out to keep all";
  issues.check(keep === undefined || rules.length > 0, `${field}.keep`, "it keeps no snapshot", remedy);
  for (const [key, count] of rules)
    issues.check(count <= MOST_KEPT, `${field}.keep.${key}`, `it is ${count}`, `Use at most ${MOST_KEPT}`);
};

export const checkBackupPolicies = (issues: Issues, { backups, task }: ServiceSpec): void => {
  const left = new Set(task?.container?.mounts.filter(isLocalVolume).map(({ source }) => source));
  for (const [i, policy] of backups.entries()) {
    const reason = `${JSON.stringify(policy.volume)} is not mounted, has driver options, or is named twice`;
    issues.check(left.delete(policy.volume), `backups[${i}].volume`, reason, "Name each volume of the service once");
    checkBackupPolicy(issues, `backups[${i}]`, policy);
  }
};

/** Without the policies of volumes that the service no longer mounts. */
export const policiesInUse = ({ backups, task }: ServiceSpec): BackupPolicy[] =>
  backups.filter(({ volume }) => task?.container?.mounts.some(({ source }) => source === volume));

export const backupPolicyText = ({ volume, schedule, keep, consistent, before }: BackupPolicy): string =>
  [
    `${volume}: ${schedule || "on request"}`,
    consistent,
    ...retentionRules(keep).map(([key, count]) => `keep ${key} ${count}`),
    ...(before.length === 0 ? [] : [`before ${JSON.stringify(before)}`]),
  ].join(", ");
