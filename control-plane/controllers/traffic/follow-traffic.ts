// The leader component that collects the load of canaries and autoscaled services, and writes what follows from it. Each node has
// one stream for all of them. Without such services, there are neither streams nor a timer.
import { sameData } from "#base/same-data.ts";
import { sleepWith } from "#base/sleep.ts";
import { askNodes, chosenNodes, type Question } from "#control-plane/nodes/dispatcher/ask-nodes.ts";
import { acceptLoad } from "#control-plane/state/reports/node-report.ts";
import type { ServiceLoad, WatchedService } from "#proto/gen/traffic.ts";
import { LOAD_INTERVAL_MS } from "#proto/model/autoscale.ts";
import { objectName } from "#proto/model/object-names.ts";
import { judgeRollouts } from "./judge-rollouts.ts";
import { type Options, recordBaselines } from "./record-baselines.ts";
import { measurementsFor, ServiceWatch } from "./service-watch.ts";

type Watched = { readonly wanted: WatchedService; readonly watch: ServiceWatch };
type Report = { readonly nodeId: string; readonly hostname: string; readonly services: readonly ServiceLoad[] };

/** Passes the reports on until `signal` is aborted. Those for a service that has other needs meanwhile are dropped. */
const collect = async (options: Options, watched: ReadonlyMap<string, Watched>, signal: AbortSignal): Promise<void> => {
  const {
    replicated: { state },
    broker,
    clock,
    logger,
  } = options;
  const asked = new Map(watched);
  const services = [...asked.values()].map(({ wanted }) => wanted);
  const question: Question<Report> = {
    nodes: chosenNodes(state, []),
    watch: true,
    withNewNodes: true,
    requestFor: () => ({ $case: "load", value: { services } }),
    toAnswer: (frame, nodeId) =>
      frame?.$case === "load"
        ? { nodeId, hostname: "", services: frame.value.services.slice(0, asked.size) }
        : undefined,
    toFailure: (reason, nodeId) => void logger.debug("a node does not report its load", { nodeId, reason }),
  };
  for await (const { nodeId, services: loads } of askNodes(state, broker, question, signal))
    for (const load of loads) {
      const present = watched.get(load.serviceId);
      if (present === asked.get(load.serviceId)) present?.watch.add(nodeId, acceptLoad(load), clock.monotonic());
    }
};

const decide = async ({ replicated, clock, logger }: Options, { wanted: { id }, watch }: Watched): Promise<void> => {
  const service = replicated.state.get("service", id)!;
  try {
    const write = watch.decide(replicated.state, service, { now: clock.now(), monotonic: clock.monotonic() });
    if (write === undefined) return;
    // A rollback relies on the routes and networks of others.
    await replicated.write(
      (tx, ctx) => {
        if (tx.get("service", id)?.meta?.version === service.meta?.version) write(tx, ctx);
      },
      { alone: true },
    );
  } catch (error) {
    logger.warn("failed to act on the traffic of a service, retrying", { service: objectName(service), error });
  }
};

/** Runs while any service is watched. */
const run = async (options: Options, watched: ReadonlyMap<string, Watched>, signal: AbortSignal): Promise<void> => {
  const { clock, logger } = options;
  let streams: { readonly asked: ReadonlySet<Watched>; readonly end: AbortController; readonly at: number } | undefined;
  const open = (): void => {
    streams?.end.abort();
    const end = new AbortController();
    streams = { asked: new Set(watched.values()), end, at: clock.monotonic() };
    void collect(options, watched, end.signal)
      .catch((error) => logger.warn("failed to collect the load of services, retrying", { error }))
      .finally(() => end.abort());
  };
  signal.addEventListener("abort", () => streams?.end.abort(), { once: true });
  await sleepWith(clock)(0, signal);
  while (!signal.aborted) {
    const isOutdated = streams?.asked.size !== watched.size || watched.values().some((one) => !streams!.asked.has(one));
    // Streams get the time for a report, however often services change.
    const isYoung = streams !== undefined && clock.monotonic() - streams.at < 1.5 * LOAD_INTERVAL_MS;
    if ((isOutdated && !isYoung) || streams?.end.signal.aborted) open();
    await Promise.all([...watched.values()].map((each) => decide(options, each)));
    await sleepWith(clock)(LOAD_INTERVAL_MS, signal);
  }
};

/** `start` and `stop` must be called when this manager gains and loses the leadership. */
export const followTraffic = (options: Options): { start(): void; stop(): void } => {
  const {
    replicated: { state },
    clock,
  } = options;
  const watched = new Map<string, Watched>();
  let running: AbortController | undefined;
  let leading: AbortController | undefined;
  let unwatch: (() => void) | undefined;
  const rest = (): void => {
    running?.abort();
    running = undefined;
  };
  const review = (id: string): void => {
    const [wanted, before] = [measurementsFor(state.get("service", id)), watched.get(id)];
    if (sameData(wanted, before?.wanted)) return;
    if (wanted === undefined) watched.delete(id);
    else {
      const watch = before?.watch ?? new ServiceWatch(clock.monotonic());
      watch.restart(wanted, clock.monotonic());
      watched.set(id, { wanted, watch });
    }
    if (watched.size === 0) rest();
    else if (running === undefined) {
      running = new AbortController();
      void run(options, watched, running.signal);
    }
  };
  return {
    start() {
      leading = new AbortController();
      const recordBaseline = recordBaselines(options, leading.signal);
      const judgeRollout = judgeRollouts(options, leading.signal);
      const onChange = (id: string): void => {
        review(id);
        void recordBaseline(id);
        void judgeRollout(id);
      };
      unwatch = state.watch(({ events }) => {
        for (const { table, object } of events) if (table === "service") onChange(object.id);
      });
      for (const { id } of state.all("service")) onChange(id);
    },
    stop() {
      leading?.abort();
      unwatch?.();
      watched.clear();
      rest();
    },
  };
};
