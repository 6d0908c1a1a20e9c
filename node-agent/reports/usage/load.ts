// Reports the load of canaries and autoscaled services to the leader, for as long as that asks for it.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Queue } from "#base/queue.ts";
import { sleepWith } from "#base/sleep.ts";
import { countHandshakes, type Handshakes } from "#net/kernel/handshakes.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { isHostNetwork } from "#node-agent/containers/usage/container.ts";
import { type Counters, usageSince } from "#node-agent/containers/usage/counters.ts";
import type { NodeProxy } from "#node-agent/ingress/proxy/node-proxy.ts";
import type { Meter } from "#node-agent/reports/usage/meter.ts";
import type { AgentFrame } from "#proto/gen/dispatcher.ts";
import { type LoadRequest, ServiceLoad, type WatchedService } from "#proto/gen/traffic.ts";
import type { Task } from "#proto/gen/types.ts";
import { LOAD_INTERVAL_MS } from "#proto/model/autoscale.ts";
import { addTally, noSides } from "#proto/model/canary.ts";
import { CLOSED_PORT } from "#proto/model/silent-path.ts";
import { isRunning } from "#proto/model/task.ts";

const MAX_WAITING_BYTES = 64 << 10;

export type LoadSources = {
  readonly view: () => View;
  readonly meter: Pick<Meter, "ofService">;
  readonly proxy: Pick<NodeProxy, "counters" | "countAttempts">;
  /** A text says why the task has none. */
  readonly namespaceOf: (task: Task) => { readonly path: string } | string;
  readonly clock: Clock;
};

/** Returns what is new since its previous call. */
type Gauge = (tasks: readonly Task[]) => Promise<Partial<ServiceLoad>>;

const cpuGauge = ({ meter }: LoadSources, id: string): Gauge => {
  let last: ReadonlyMap<string, Counters> = new Map();
  return async (tasks) => {
    const before = last;
    last = tasks.length === 0 ? new Map() : await meter.ofService(id);
    const used = last
      .entries()
      .map(([taskId, now]) => [taskId, usageSince(before.get(taskId) ?? now, now, 0).nanoCpus]);
    return { nanoCpus: Object.fromEntries(used) };
  };
};

/** @param counted reads the number of requests of each service */
const rateGauge = ({ clock }: LoadSources, id: string, counted: () => Promise<ReadonlyMap<string, number>>): Gauge => {
  let last: { readonly count: number; readonly at: number } | undefined;
  return async () => {
    const before = last;
    last = { count: (await counted()).get(id) ?? 0, at: clock.monotonic() };
    if (before === undefined) return {};
    // A new process counts from 0.
    const requests = last.count < before.count ? last.count : last.count - before.count;
    return { requestsPerSecond: (1_000 * requests) / (last.at - before.at) };
  };
};

const connectionsGauge = ({ namespaceOf }: LoadSources, cleanup: DisposableStack): Gauge => {
  const counters = new Map<string, Handshakes>();
  const keepOnly = (tasks: readonly Task[]): void => {
    for (const [id, counter] of counters)
      if (!tasks.some((task) => task.id === id) && counters.delete(id)) counter[Symbol.dispose]();
  };
  cleanup.defer(() => keepOnly([]));
  return async (tasks) => {
    keepOnly(tasks);
    const connections = noSides();
    for (const task of tasks) {
      const netns = counters.has(task.id) ? undefined : namespaceOf(task);
      if (typeof netns === "object" && !isHostNetwork(netns.path))
        counters.set(task.id, countHandshakes(netns.path, CLOSED_PORT));
      addTally(task.isCanary ? connections.canary : connections.former, counters.get(task.id)?.take());
    }
    return { connections };
  };
};

/** Sends nothing while the node has neither a task nor a route of these services. A failure is part of its service's report. */
export const serveLoad = async (
  { services }: LoadRequest,
  sources: LoadSources,
  out: Queue<AgentFrame>,
  signal: AbortSignal,
): Promise<void> => {
  using cleanup = new DisposableStack();
  let reading: Promise<Map<string, number>> | undefined;
  const counted = (): Promise<Map<string, number>> => {
    reading ??= sources.proxy.counters().then((all) => new Map(all.map((each) => [each.serviceId, each.requests])));
    return reading;
  };
  const gaugesOf = ({ id, cpu, requests, failures }: WatchedService): Gauge[] => [
    ...(cpu ? [cpuGauge(sources, id)] : []),
    ...(requests ? [rateGauge(sources, id, counted)] : []),
    ...(failures ? [sources.proxy.countAttempts(id), connectionsGauge(sources, cleanup)] : []),
  ];
  const watched = services.map((service) => ({ ...service, gauges: gaugesOf(service) }));
  const measure = async (): Promise<ServiceLoad[]> => {
    reading = undefined;
    const view = sources.view();
    const running = Map.groupBy(view.tasks.values().filter(isRunning), ({ serviceId }) => serviceId);
    const routed = new Set(view.routes.values().map(({ serviceId }) => serviceId));
    const loads: ServiceLoad[] = [];
    for (const { id, requests, failures, gauges } of watched) {
      const load = ServiceLoad.fromPartial({ serviceId: id });
      for (const gauge of gauges)
        Object.assign(
          load,
          await gauge(running.get(id) ?? []).catch((error) => ({ error: TswarmError.from(error).message })),
        );
      if (running.has(id) || ((requests || failures) && routed.has(id))) loads.push(load);
    }
    return loads;
  };
  await measure();
  for (;;) {
    await sleepWith(sources.clock)(LOAD_INTERVAL_MS, signal);
    if (signal.aborted) return;
    const loads = await measure();
    if (loads.length > 0) out.push({ frame: { $case: "load", value: { services: loads } } });
    await out.waitForRoom(MAX_WAITING_BYTES);
  }
};
