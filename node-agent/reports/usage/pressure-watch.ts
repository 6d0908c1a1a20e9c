// Reports the resources of the node that have been overloaded for a while, each with its largest consumer.
import { readFileSync } from "node:fs";
import { cpus, freemem, totalmem } from "node:os";
import { attempt } from "#base/attempt.ts";
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { sameData } from "#base/same-data.ts";
import { sleepWith } from "#base/sleep.ts";
import type { Component } from "#base/supervisor.ts";
import { detectCgroups } from "#node-agent/containers/runtime/cgroup.ts";
import {
  type Consumer,
  type Counters,
  largest,
  readCounters,
  sampleConnections,
  usedBetween,
} from "#node-agent/reports/usage/consumers.ts";
import { busyUs, diskBusyMs } from "#node-agent/reports/usage/host.ts";
import { type HostReading, nextOverloads, type Overloads, overloaded } from "#node-agent/reports/usage/pressure.ts";
import type { Pressure, Task } from "#proto/gen/types.ts";
import type { PressureResource } from "#proto/model/pressure.ts";

const PERIOD_MS = 5_000;
const SAMPLE_MS = 1_000;
/** How often the largest consumer is looked up. Each change is written to the replicated log. */
const CONSUMER_MS = 30_000;

export type PressureSources = {
  readonly loggedBytes: () => ReadonlyMap<string, number>;
  readonly task: (id: string) => Task | undefined;
  /** The id of the task of this node that has an address. */
  readonly taskAt: (address: string) => string | undefined;
};

export type PressureOptions = PressureSources & {
  readonly cgroupParent: string;
  /** How long an overload must last. */
  readonly lastingMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly onChange: () => void;
};

/** Empty if the kernel lacks the file. */
const read = (path: string): string => attempt(() => readFileSync(path, "utf8")) ?? "";
const stalledUs = (name: string): number =>
  Number(/^some .*total=(\d+)/.exec(read(`/proc/pressure/${name}`))?.[1] ?? 0);
const conntrack = (name: string): number => Number(read(`/proc/sys/net/netfilter/nf_conntrack_${name}`));

const readHost = ({ clock, loggedBytes }: PressureOptions, cpuCount: number): HostReading => ({
  at: clock.monotonic(),
  stalledUs: { cpu: stalledUs("cpu"), memory: stalledUs("memory"), io: stalledUs("io") },
  busyUs: busyUs(read("/proc/stat")),
  cpus: cpuCount,
  diskBusyMs: diskBusyMs(read("/proc/diskstats")),
  availableBytes: freemem(),
  totalBytes: totalmem(),
  loggedBytes: loggedBytes(),
  connections: conntrack("max") > 0 ? conntrack("count") / conntrack("max") : 0,
});

const findConsumer = async (options: PressureOptions, resource: PressureResource): Promise<Consumer | undefined> => {
  if (resource === "connections") return largest(sampleConnections());
  const measure = async (): Promise<Counters> =>
    resource === "logs"
      ? new Map(
          options
            .loggedBytes()
            .entries()
            .map(([id, count]) => [id, { consumer: `group:${id}`, count }]),
        )
      : readCounters(detectCgroups(), `/${options.cgroupParent}`, resource);
  const before = await measure();
  if (resource === "memory") return largest(usedBetween(new Map(), before));
  await sleepWith(options.clock)(SAMPLE_MS);
  return largest(usedBetween(before, await measure()));
};

const describe = (
  { task, taskAt }: PressureSources,
  consumer: Consumer | undefined,
): Pick<Pressure, "taskId" | "consumer"> => {
  const [, kind, name = ""] = /^(\w+):(.*)$/s.exec(consumer ?? "") ?? [];
  const taskId = kind === "address" ? taskAt(name) : name;
  const found = kind === "program" ? undefined : task(taskId ?? "");
  if (found !== undefined) return { taskId: found.id, consumer: found.name };
  if (kind === "group") return { taskId: "", consumer: "a build, backup or move of a volume" };
  return { taskId: "", consumer: kind === undefined ? "" : `the ${kind} ${name}` };
};

export const createPressureWatch = (options: PressureOptions): { readonly run: Component; pressures(): Pressure[] } => {
  const { lastingMs, clock, logger, onChange } = options;
  const sleep = sleepWith(clock);
  const reported = new Map<PressureResource, { readonly pressure: Pressure; readonly lookedAt: number }>();
  const pressures = (): Pressure[] =>
    reported
      .values()
      .map(({ pressure }) => pressure)
      .toArray();

  const report = async (overloads: Overloads, at: number): Promise<void> => {
    const before = pressures();
    for (const resource of reported.keys()) if (!overloads.has(resource)) reported.delete(resource);
    for (const [resource, { firstAt, lastAt }] of overloads) {
      const known = reported.get(resource);
      if (lastAt !== at || at - firstAt < lastingMs || (known && at - known.lookedAt < CONSUMER_MS)) continue;
      const since = known?.pressure.since ?? Math.round(clock.now() - (at - firstAt));
      const pressure = { resource, since, ...describe(options, await findConsumer(options, resource)) };
      if (known === undefined) logger.warn("node is overloaded", pressure);
      reported.set(resource, { pressure, lookedAt: at });
    }
    if (!sameData(before, pressures())) onChange();
  };

  return {
    async run(signal) {
      const cpuCount = cpus().length;
      let overloads: Overloads = new Map();
      for (let before = readHost(options, cpuCount); ;) {
        await sleep(PERIOD_MS, signal);
        if (signal.aborted) return;
        const now = readHost(options, cpuCount);
        overloads = nextOverloads(overloads, overloaded(before, now), now.at);
        before = now;
        await report(overloads, now.at);
      }
    },
    pressures,
  };
};
