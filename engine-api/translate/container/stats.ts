// Translates the resource usage of a container. Docker's clients compute percentages from the difference of two readings.
import { NEVER } from "#engine-api/translate/times.ts";
import { CpuDetails, type InterfaceUsage, PacketCounters, type Usage } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";
import { containerId } from "#proto/model/container-id.ts";

const NS_PER_US = 1e3;
const NS_PER_S = 1e9;

const NO_CPU = { cpu_usage: { total_usage: 0, usage_in_kernelmode: 0, usage_in_usermode: 0 }, throttling_data: {} };

/** Replaces these fields for the parameter `one-shot`. */
export const NO_EARLIER_READING = { preread: NEVER, precpu_stats: NO_CPU };

/** @param systemNs the time of all CPUs since the start of the node, also that in which they were idle */
const cpuStats = (containerNs: number, systemNs: number, { cpus, cpuDetails }: Usage) => {
  const { userUs, systemUs, periods, throttledPeriods, throttledUs, perCpuUs } =
    cpuDetails ?? CpuDetails.fromPartial({});
  return {
    cpu_usage: {
      total_usage: containerNs,
      ...(perCpuUs.length > 0 && { percpu_usage: perCpuUs.map((us) => us * NS_PER_US) }),
      usage_in_kernelmode: systemUs * NS_PER_US,
      usage_in_usermode: userUs * NS_PER_US,
    },
    system_cpu_usage: systemNs,
    online_cpus: cpus,
    throttling_data: { periods, throttled_periods: throttledPeriods, throttled_time: throttledUs * NS_PER_US },
  };
};

/** Docker writes the operations with a capital if the node has cgroup v1, which alone counts the time of each CPU. */
const transfers = ({ readBytes, writtenBytes, cpuDetails }: Usage) => {
  const [read, write] = cpuDetails?.perCpuUs.length ? ["Read", "Write"] : ["read", "write"];
  return [
    { major: 0, minor: 0, op: read, value: readBytes },
    { major: 0, minor: 0, op: write, value: writtenBytes },
  ];
};

const NO_PACKETS = PacketCounters.fromPartial({});

const traffic = ({ received = NO_PACKETS, sent = NO_PACKETS }: InterfaceUsage) => ({
  rx_bytes: received.bytes,
  rx_packets: received.packets,
  rx_errors: received.errors,
  rx_dropped: received.dropped,
  tx_bytes: sent.bytes,
  tx_packets: sent.packets,
  tx_errors: sent.errors,
  tx_dropped: sent.dropped,
});

/** Some kernels create unused tunnels, such as sit0, in every namespace. */
const isShown = ({ name, received, sent }: InterfaceUsage): boolean =>
  name.startsWith("eth") || Boolean(received?.packets || sent?.packets);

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
 * @param earlier the reading of a second ago, if there is one
 */
export const containerStats = (
  task: Task,
  networkMode: string,
  usage: Usage | undefined,
  now: number,
  uptimeMs: number,
  earlier?: Usage,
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
  const networks = Object.fromEntries(usage.interfaces.filter(isShown).map((each) => [each.name, traffic(each)]));
  const { cpus, cpuUs, nanoCpus } = usage;
  const [containerNs, systemNs] = [cpuUs * NS_PER_US, Math.round(uptimeMs * 1e6) * cpus];
  return {
    ...about,
    read: new Date(now).toISOString(),
    preread: new Date(now - 1_000).toISOString(),
    pids_stats: { current: usage.pids },
    blkio_stats: {
      io_service_bytes_recursive: transfers(usage),
    },
    cpu_stats: cpuStats(containerNs, systemNs, usage),
    // The usage is that of the last second.
    precpu_stats: cpuStats(Math.max(0, containerNs - nanoCpus), systemNs - cpus * NS_PER_S, earlier ?? usage),
    memory_stats: memoryStats(usage),
    ...(!WITHOUT_INTERFACES.includes(networkMode) && { networks }),
  };
};
