// Converts what the nodes remember of their usage to the first points of the page's curves. Pure.
import type { UsageRecord } from "#diagnosis/records/records.ts";
import type { StatsResponse, Usage, UsageSample } from "#proto/gen/control.ts";

export type Point = Pick<UsageRecord, "cpu" | "memory" | "traffic">;

/** CPU and memory are those of a service in cores and bytes, and those of a node as parts of what `host` has. */
export const sharesOf = (
  { nanoCpus, memoryBytes }: Pick<Usage, "nanoCpus" | "memoryBytes">,
  host?: Pick<Usage, "cpus" | "memoryLimitBytes">,
): Pick<Point, "cpu" | "memory"> => ({
  cpu: nanoCpus / 1e9 / Math.max(1, host?.cpus ?? 1),
  memory: memoryBytes / Math.max(1, host?.memoryLimitBytes ?? 1),
});

/**
 * The points of each node and service, from oldest to newest.
 * @param hosts the present usage of the nodes, by id
 */
export const pastUsage = (
  answers: readonly StatsResponse[],
  hosts: ReadonlyMap<string, Usage>,
): ReadonlyMap<string, readonly Point[]> => {
  const newestFirst = new Map<string, Point[]>();
  const add = (key: string, samples: readonly UsageSample[], host?: Usage): void => {
    const points = newestFirst.get(key) ?? [];
    for (const [age, sample] of samples.toReversed().entries()) {
      const { cpu, memory } = sharesOf(sample, host);
      const sum = points[age] ?? { cpu: 0, memory: 0, traffic: 0 };
      const traffic = sum.traffic + sample.trafficBytesPerSecond;
      points[age] = { cpu: sum.cpu + cpu, memory: sum.memory + memory, traffic };
    }
    newestFirst.set(key, points);
  };
  for (const { nodeId, histories } of answers)
    for (const { serviceId, samples } of histories)
      if (serviceId === "") add(nodeId, samples, hosts.get(nodeId));
      else add(serviceId, samples);
  return new Map([...newestFirst].map(([key, points]) => [key, points.toReversed()]));
};
