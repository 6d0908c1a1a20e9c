// Translates the resource usage of a container. Docker's clients compute percentages from the difference of two readings.
import { NEVER } from "#engine-api/translate/times.ts";
import type { Usage } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";
import { containerId } from "#specs/container-id.ts";

const NS_PER_US = 1e3;
const NS_PER_S = 1e9;

const NO_CPU = { cpu_usage: { total_usage: 0, usage_in_kernelmode: 0, usage_in_usermode: 0 }, throttling_data: {} };

/** Replaces these fields for the parameter `one-shot`. */
export const NO_EARLIER_READING = { preread: NEVER, precpu_stats: NO_CPU };

/** @param systemNs the time of all CPUs since the start of the node, also that in which they were idle */
const cpuStats = (containerNs: number, systemNs: number, cpus: number) => ({
  cpu_usage: { total_usage: containerNs, usage_in_kernelmode: 0, usage_in_usermode: containerNs },
  system_cpu_usage: systemNs,
  online_cpus: cpus,
  throttling_data: { periods: 0, throttled_periods: 0, throttled_time: 0 },
});

const transferred = (bytes: number, op: "read" | "write") => ({ major: 0, minor: 0, op, value: bytes });

const traffic = (rx: number, tx: number) => ({
  rx_bytes: rx,
  rx_packets: 0,
  rx_errors: 0,
  rx_dropped: 0,
  tx_bytes: tx,
  tx_packets: 0,
  tx_errors: 0,
  tx_dropped: 0,
});

/** Clients subtract the counter of inactive files from `usage`. */
const memoryStats = ({ memoryBytes, memoryLimitBytes: limit, memoryDetails }: Usage) => {
  if (memoryDetails === undefined) return { usage: memoryBytes, limit, stats: {} };
  const { totalBytes, peakBytes, limitHits, counters } = memoryDetails;
  return { usage: totalBytes, max_usage: peakBytes, failcnt: limitHits, limit, stats: counters };
};

const WITHOUT_INTERFACES = ["none", "host"];

/**
 * @param networkMode as in HostConfig
 * @param usage absent while the container does not run
 * @param now ms since the epoch
 * @param uptimeMs of the node
 */
export const containerStats = (
  task: Task,
  networkMode: string,
  usage: Usage | undefined,
  now: number,
  uptimeMs: number,
) => {
  const about = { name: `/${task.name}`, id: containerId(task.id), num_procs: 0, storage_stats: {} };
  if (usage === undefined)
    return {
      ...about,
      read: NEVER,
      preread: NEVER,
      pids_stats: {},
      blkio_stats: {},
      cpu_stats: NO_CPU,
      precpu_stats: NO_CPU,
      memory_stats: {},
    };
  const networks = { eth0: traffic(usage.receivedBytes, usage.sentBytes) };
  const { cpus, cpuUs, nanoCpus } = usage;
  const [containerNs, systemNs] = [cpuUs * NS_PER_US, Math.round(uptimeMs * 1e6) * cpus];
  return {
    ...about,
    read: new Date(now).toISOString(),
    preread: new Date(now - 1_000).toISOString(),
    pids_stats: { current: usage.pids },
    blkio_stats: {
      io_service_bytes_recursive: [transferred(usage.readBytes, "read"), transferred(usage.writtenBytes, "write")],
    },
    cpu_stats: cpuStats(containerNs, systemNs, cpus),
    // The usage is that of the last second.
    precpu_stats: cpuStats(Math.max(0, containerNs - nanoCpus), systemNs - cpus * NS_PER_S, cpus),
    memory_stats: memoryStats(usage),
    ...(!WITHOUT_INTERFACES.includes(networkMode) && { networks }),
  };
};
