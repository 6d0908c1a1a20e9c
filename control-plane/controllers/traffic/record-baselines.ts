// Stores with each canary how many requests of its service failed before the update. The status of a canary begins with its
// update, so that happens at once, also if its tasks must wait for a migration.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { sleepWith } from "#base/sleep.ts";
import { askNodes, type Question } from "#control-plane/nodes/dispatcher/ask-nodes.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { setCanary } from "#control-plane/orchestrator/rollout/canary.ts";
import { acceptRate } from "#control-plane/state/reports/node-report.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { Tally } from "#proto/gen/traffic.ts";
import type { Service } from "#proto/gen/types.ts";
import { LOAD_INTERVAL_MS } from "#proto/model/autoscale.ts";
import { addTally } from "#proto/model/canary.ts";
import { isReady } from "#proto/model/node.ts";
import { objectName } from "#proto/model/object-names.ts";
import { lacksBaseline } from "./service-watch.ts";
import { BASELINE_PERIODS_MS, baselineOf } from "./verdict.ts";

/** Nodes need a moment to find a new leader. After this time, the answers of the others must do. */
export const PATIENCE_MS = 10_000;

export type Options = {
  readonly replicated: Pick<ReplicatedState, "state" | "write">;
  readonly broker: Pick<Broker, "follow" | "ask">;
  readonly clock: Clock;
  readonly logger: Logger;
};

type Answer = { readonly nodeId: string; readonly hostname: string; readonly periods: readonly Tally[] };

const measure = async (
  { replicated, broker, clock }: Options,
  service: Service,
  signal: AbortSignal,
): Promise<Tally> => {
  const { state } = replicated;
  const missing = new Set([...state.all("node")].filter(isReady).map(({ id }) => id));
  const question: Omit<Question<Answer>, "nodes"> = {
    watch: false,
    withNewNodes: false,
    requestFor() {
      const ageMs = Math.max(0, Math.ceil(clock.now() - service.updateStatus!.startedAt));
      const earlier = { serviceId: service.id, ageMs, periodsMs: [...BASELINE_PERIODS_MS], ofTasks: [] };
      return { $case: "routeStats", value: { host: "", stacks: [], earlier } };
    },
    toAnswer: (frame, nodeId) =>
      frame?.$case === "routeStats" ? { nodeId, hostname: "", periods: frame.value.earlier } : undefined,
    toFailure: () => undefined,
  };
  const sums = BASELINE_PERIODS_MS.map(() => ({ total: 0, failed: 0 }));
  const until = clock.monotonic() + PATIENCE_MS;
  for (;;) {
    for await (const { nodeId, periods } of askNodes(state, broker, { ...question, nodes: [...missing] }, signal)) {
      if (!missing.delete(nodeId)) continue;
      for (const [i, { total, failed }] of periods.slice(0, sums.length).entries())
        addTally(sums[i]!, { total: acceptRate(total), failed });
    }
    if (missing.size === 0 || signal.aborted || clock.monotonic() >= until) return baselineOf(sums);
    await sleepWith(clock)(LOAD_INTERVAL_MS, signal);
  }
};

const record = async (options: Options, service: Service, signal: AbortSignal): Promise<void> => {
  const baseline = await measure(options, service, signal);
  if (signal.aborted) return;
  await options.replicated.write((tx) => {
    const present = tx.get("service", service.id);
    const isSameUpdate = present?.updateStatus?.startedAt === service.updateStatus!.startedAt;
    if (isSameUpdate && lacksBaseline(present)) setCanary(tx, present!, { baseline });
  });
};

/** Returns a function that must be called with the id of each service that has changed. It never rejects. */
export const recordBaselines = (options: Options, signal: AbortSignal): ((id: string) => Promise<void>) => {
  const { replicated, clock, logger } = options;
  const busy = new Set<string>();
  return async (id) => {
    if (busy.has(id)) return;
    busy.add(id);
    while (!signal.aborted && lacksBaseline(replicated.state.get("service", id))) {
      const service = replicated.state.get("service", id)!;
      await record(options, service, signal).catch((error) => {
        logger.warn("failed to record the baseline of a canary, retrying", { service: objectName(service), error });
        return sleepWith(clock)(LOAD_INTERVAL_MS, signal);
      });
    }
    busy.delete(id);
  };
};
