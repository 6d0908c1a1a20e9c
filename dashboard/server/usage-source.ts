// CPU, memory and traffic of nodes and services. The nodes measure only when they are asked.
import type { UsageRecord } from "#dashboard/model/records.ts";
import { polled, type SourceContext } from "#dashboard/server/sources.ts";
import { StatsRequest, type StatsResponse, type Usage } from "#proto/gen/control.ts";

const INTERVAL_MS = 4_000;
const MAX_HISTORY = 40;

/** A counter of bytes. */
type Sample = { readonly at: number; readonly bytes: number };

/** Bytes per second. The counters begin again when a container or node is restarted. */
const rateOf = (before: Sample | undefined, { at, bytes }: Sample): number =>
  before === undefined || at <= before.at || bytes < before.bytes
    ? 0
    : Math.round(((bytes - before.bytes) * 1_000) / (at - before.at));

type Sum = Omit<UsageRecord, "history">;

const add = (sums: Map<string, Sum>, key: string, more: Sum): void => {
  const sum = sums.get(key);
  const total = (field: keyof Sum): number => (sum?.[field] ?? 0) + more[field];
  const [cpu, memory, traffic] = [total("cpu"), total("memory"), total("traffic")];
  sums.set(key, { cpu, memory, traffic, disk: total("disk"), processes: total("processes") });
};

const round = (value: number): number => Number(value.toPrecision(3));

const NO_HISTORY: UsageRecord["history"] = { cpu: [], memory: [], traffic: [] };

const extended = (history: UsageRecord["history"], { cpu, memory, traffic }: Sum): UsageRecord["history"] => ({
  // Smaller changes are not visible, and the history of each idle service would be sent again and again.
  cpu: [...history.cpu, Number(cpu.toFixed(2))].slice(-MAX_HISTORY),
  memory: [...history.memory, round(memory)].slice(-MAX_HISTORY),
  traffic: [...history.traffic, traffic].slice(-MAX_HISTORY),
});

const ask = async ({ cluster, signal }: SourceContext, hosts: boolean): Promise<StatsResponse[]> => {
  const control = await cluster.control();
  const answers: StatsResponse[] = [];
  for await (const answer of control.stats(StatsRequest.fromPartial({ hosts }), { signal }))
    if (answer.error === "") answers.push(answer);
  return answers;
};

const createPoll = () => {
  /** The counters at the last poll, each by the id of the node or task and its name. */
  let last: ReadonlyMap<string, Sample> = new Map();
  return async (context: SourceContext): Promise<void> => {
    const { cluster, feed } = context;
    const [nodes, containers] = await Promise.all([ask(context, true), ask(context, false)]);
    const now = cluster.now();
    const samples = new Map<string, Sample>();
    const rate = (key: string, bytes: number): number => {
      const sample = { at: now, bytes };
      samples.set(key, sample);
      return rateOf(last.get(key), sample);
    };
    const measured = (id: string, usage: Usage): Pick<Sum, "traffic" | "disk" | "processes"> => ({
      traffic: rate(`${id} traffic`, usage.receivedBytes + usage.sentBytes),
      disk: rate(`${id} disk`, usage.readBytes + usage.writtenBytes),
      processes: usage.pids,
    });
    const sums = new Map<string, Sum>();
    for (const { nodeId, host } of nodes)
      if (host)
        add(sums, nodeId, {
          cpu: host.nanoCpus / 1e9 / Math.max(1, host.cpus),
          memory: host.memoryBytes / Math.max(1, host.memoryLimitBytes),
          ...measured(nodeId, host),
        });
    for (const { taskId, usage } of containers.flatMap((answer) => answer.containers)) {
      const service = feed.get("task", taskId)?.service;
      if (service && usage)
        add(sums, service, {
          cpu: usage.nanoCpus / 1e9,
          memory: usage.memoryBytes,
          ...measured(taskId, usage),
        });
    }
    // The feed can have records from hours ago, when the page was last open.
    const isFirst = last.size === 0;
    last = samples;
    feed.replace(
      "usage",
      [...sums].map(([key, sum]) => {
        // The first measurement has no rate yet.
        const before = isFirst ? undefined : feed.get("usage", key);
        const history = before === undefined ? NO_HISTORY : extended(before.history, sum);
        return [key, { ...sum, cpu: round(sum.cpu), memory: round(sum.memory), history }];
      }),
    );
  };
};

export const createUsageSource = () => polled("usage", INTERVAL_MS, createPoll());
