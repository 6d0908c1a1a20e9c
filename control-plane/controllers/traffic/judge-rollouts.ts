// Asks the nodes about the requests of each rollout of a service with routes, and writes the verdict.
import { sleepWith } from "#base/sleep.ts";
import { askNodes, type Question } from "#control-plane/nodes/dispatcher/ask-nodes.ts";
import { isJudged } from "#control-plane/orchestrator/rollout/judgement.ts";
import type { EarlierRequests, NodeRouteStats } from "#proto/gen/traffic.ts";
import type { Service } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { objectName } from "#proto/model/object-names.ts";
import { shownStatusOf } from "#proto/model/service.ts";
import type { Options } from "./record-baselines.ts";
import { RolloutTrial } from "./rollout-trial.ts";

/** The pause between two rounds, and the longest wait for the answers in one. A later answer counts for the next round. */
const ROUND_MS = 1_500;

type Answer = { readonly nodeId: string; readonly hostname: string; readonly stats: NodeRouteStats };

/** `asked` has the ids of the nodes that have yet to answer. */
type Rollout = { readonly key: string; readonly trial: RolloutTrial; readonly asked: Set<string> };

const keyOf = (service: Service): string => `${service.specVersion} ${shownStatusOf(service)!.startedAt}`;

const ask = async (
  options: Options,
  rollout: Rollout,
  earlier: EarlierRequests,
  signal: AbortSignal,
): Promise<void> => {
  const { replicated, broker, clock, logger } = options;
  const { trial, asked } = rollout;
  const askedAt = clock.monotonic();
  const nodes = [...replicated.state.all("node")].filter((node) => isReady(node) && !asked.has(node.id));
  const question: Question<Answer> = {
    nodes: nodes.map(({ id }) => id),
    watch: false,
    withNewNodes: false,
    requestFor: () => ({ $case: "routeStats", value: { host: "", stacks: [], earlier } }),
    toAnswer: (frame, nodeId) =>
      frame?.$case === "routeStats" ? { nodeId, hostname: "", stats: frame.value } : undefined,
    toFailure: (reason, nodeId) => void logger.debug("a node does not report its requests", { nodeId, reason }),
  };
  const missing = new Set(question.nodes);
  for (const id of missing) asked.add(id);
  try {
    for await (const { nodeId, stats } of askNodes(replicated.state, broker, question, signal)) {
      trial.add(nodeId, stats, askedAt);
      missing.delete(nodeId);
      asked.delete(nodeId);
    }
  } finally {
    for (const id of missing) asked.delete(id);
  }
};

const runRound = async (options: Options, service: Service, rollout: Rollout, signal: AbortSignal): Promise<void> => {
  const { replicated, clock } = options;
  const question = rollout.trial.question(replicated.state, service, {
    now: clock.now(),
    monotonic: clock.monotonic(),
  });
  if (question === undefined) return;
  const answered = new AbortController();
  const asking = ask(options, rollout, question, signal).finally(() => answered.abort());
  await Promise.race([asking, sleepWith(clock)(ROUND_MS, answered.signal)]);
  const present = replicated.state.get("service", service.id);
  if (signal.aborted || !isJudged(present) || keyOf(present) !== rollout.key) return;
  const write = rollout.trial.decide(replicated.state, present, { now: clock.now(), monotonic: clock.monotonic() });
  if (write === undefined) return;
  // A rollback relies on the routes and networks of others.
  await replicated.write(
    (tx, ctx) => {
      if (tx.get("service", present.id)?.meta?.version === present.meta?.version) write(tx, ctx);
    },
    { alone: true },
  );
};

/** Returns a function that must be called with the id of each service that has changed. It never rejects. */
export const judgeRollouts = (options: Options, signal: AbortSignal): ((id: string) => Promise<void>) => {
  const { replicated, clock, logger } = options;
  /** By service. Aborting one ends the pause after the present round. */
  const pauses = new Map<string, AbortController>();
  return async (id) => {
    const current = (): Service | undefined => replicated.state.get("service", id);
    const isDue = (service: Service | undefined): boolean => Boolean(service && shownStatusOf(service)?.judgement);
    if (pauses.has(id)) return isDue(current()) ? pauses.get(id)!.abort() : undefined;
    let rollout: Rollout | undefined;
    for (let service = current(); !signal.aborted && isJudged(service); service = current()) {
      const [key, pause, name] = [keyOf(service), new AbortController(), objectName(service)];
      pauses.set(id, pause);
      if (rollout?.key !== key) rollout = { key, trial: new RolloutTrial(), asked: new Set() };
      await runRound(options, service, rollout, signal).catch((error) => {
        if (!signal.aborted)
          logger.warn("failed to judge the requests of a rollout, retrying", { service: name, error });
      });
      await sleepWith(clock)(ROUND_MS, AbortSignal.any([signal, pause.signal]));
    }
    pauses.delete(id);
  };
};
