// The resource usage of services on this node, for metrics. Sums of all containers, so that their number does not matter.
import type { Counters } from "#node-agent/containers/usage/counters.ts";

const COUNTED = ["cpuUsageUs", "receivedBytes", "sentBytes", "readBytes", "writtenBytes"] as const;

type Present = Pick<Counters, "memoryBytes" | "pids">;
type Sum = { -readonly [K in (typeof COUNTED)[number] | keyof Present]: number };

const IDLE: Present = { memoryBytes: 0, pids: 0 };
const NOTHING: Sum = { ...IDLE, cpuUsageUs: 0, receivedBytes: 0, sentBytes: 0, readBytes: 0, writtenBytes: 0 };

/** By the name of the service. Standalone containers have none. */
export type ServiceUsage = ReadonlyMap<string, Readonly<Sum>>;

/**
 * What containers have used since the first reading. A service is forgotten when this node remembers no task of it. Without
 * that, its counters would begin again whenever its only container is restarted.
 */
export const createServiceUsage = () => {
  let last: ReadonlyMap<string, Counters> | undefined;
  let sums = new Map<string, Sum>();
  /**
   * @param counters of each container, by task id. They may be missing for a moment after the container has ended
   * @param serviceOf returns undefined for a task that the node does not remember
   */
  return (counters: ReadonlyMap<string, Counters>, serviceOf: (taskId: string) => string | undefined): ServiceUsage => {
    const next = new Map<string, Sum>();
    const known = new Map<string, Counters>();
    for (const [taskId, now] of [...(last ?? []), ...counters]) {
      const service = serviceOf(taskId);
      if (service === undefined) continue;
      known.set(taskId, now);
      if (!next.has(service)) next.set(service, { ...NOTHING, ...sums.get(service), ...IDLE });
    }
    for (const [taskId, now] of counters) {
      const service = serviceOf(taskId);
      if (service === undefined) continue;
      const sum = next.get(service)!;
      sum.memoryBytes += now.memoryBytes;
      sum.pids += now.pids;
      // What was used before the first reading belongs to an earlier process of the agent.
      for (const field of last === undefined ? [] : COUNTED)
        sum[field] += Math.max(0, now[field] - (last?.get(taskId)?.[field] ?? 0));
    }
    last = known;
    sums = next;
    return sums;
  };
};
