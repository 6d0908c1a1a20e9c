// Usage of CPUs, memory, network and disks, computed from the counters that the kernel keeps.
import { type CpuDetails, type InterfaceUsage, type MemoryDetails, Usage } from "#proto/gen/control.ts";

/** The counters of a container or of the host at one moment. */
export type Counters = {
  /** Monotonic time in ms. */
  readonly at: number;
  readonly cpuUsageUs: number;
  readonly memoryBytes: number;
  readonly memoryLimitBytes: number;
  readonly receivedBytes: number;
  readonly sentBytes: number;
  readonly readBytes: number;
  readonly writtenBytes: number;
  readonly pids: number;
  readonly memoryDetails?: MemoryDetails;
  readonly cpuDetails?: CpuDetails;
  readonly interfaces?: InterfaceUsage[];
};

/**
 * The usage at the time of `now`.
 * @param before the previous counters. For a container that has started since then: the time, without counters
 */
export const usageSince = (before: Pick<Counters, "at"> & Partial<Counters>, now: Counters, cpus: number): Usage => {
  const { at, cpuUsageUs, ...rest } = now;
  const elapsedUs = (at - before.at) * 1_000;
  // A container that was restarted begins at zero again.
  const usedUs = Math.max(0, cpuUsageUs - (before.cpuUsageUs ?? 0));
  const nanoCpus = elapsedUs > 0 ? Math.round((usedUs / elapsedUs) * 1e9) : 0;
  return Usage.fromPartial({ ...rest, nanoCpus, cpus, cpuUs: cpuUsageUs });
};
