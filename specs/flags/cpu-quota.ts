// The flags --cpu-quota and --cpu-period: another way to write --cpus.
import type { FlagReader } from "#specs/flags/amounts.ts";
import { quotaToNanoCpus } from "#specs/quantities.ts";

export type CpuQuotaFlags = { readonly [K in "cpus" | "cpuQuota" | "cpuPeriod"]?: string };

/** Returns the limit in billionths of CPUs. Undefined without --cpu-quota. */
export const readCpuQuota = ({ cpuQuota, cpuPeriod, cpus }: CpuQuotaFlags, read: FlagReader): number | undefined => {
  const quota = read.integer("--cpu-quota", cpuQuota);
  const period = read.count("--cpu-period", cpuPeriod);
  if (cpuQuota !== undefined && cpus !== undefined)
    read.issues.push({ field: "--cpu-quota", reason: "it contradicts --cpus", remedy: "Leave out one of them" });
  if (cpuQuota === undefined && cpuPeriod !== undefined)
    read.issues.push({ field: "--cpu-period", reason: "it has no effect alone", remedy: "Add --cpu-quota" });
  return quota === undefined ? undefined : quotaToNanoCpus(quota, period);
};
