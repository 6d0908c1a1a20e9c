// Spreads the tasks again that were crowded together while nodes were absent. This leader component decides when: a node must
// have been back for a while, so that nodes that return together get their shares in one plan.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { beginMoves } from "#control-plane/operations/services/rebalance.ts";
import { RESPREAD } from "#control-plane/orchestrator/balance/move-reasons.ts";
import { planRespread } from "#control-plane/orchestrator/balance/rebalance.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { Node } from "#proto/gen/types.ts";
import { hasReturned } from "#proto/model/node.ts";

export const SETTLE_MS = 20_000;
/** A plan looks at all tasks, so there is at most one in this time. */
const PAUSE_MS = 1_000;
/** The limit for the nodes in one plan. */
const MOST_NODES = 250;

/** Begins the moves to the nodes that have returned, if one of them has been back long enough. */
export const respread = (tx: Tx, { now }: WriteContext): void => {
  const returned = [...tx.all("node")].filter(hasReturned).sort((a, b) => a.status!.since - b.status!.since);
  const nodes = returned.filter(({ status }) => status!.since + SETTLE_MS / 2 <= now).slice(0, MOST_NODES);
  if (nodes.length === 0 || nodes[0]!.status!.since + SETTLE_MS > now) return;
  beginMoves(tx, planRespread(tx, nodes, now), RESPREAD);
  for (const node of nodes) tx.put("node", { ...node, status: { ...node.status!, absentSince: undefined } });
};

type Options = { readonly replicated: ReplicatedState; readonly clock: Clock; readonly logger: Logger };

/** `start` and `stop` must be called when this manager gains and loses the leadership. */
export const followReturns = ({ replicated, clock, logger }: Options): { start(): void; stop(): void } => {
  const { state } = replicated;
  let unwatch: (() => void) | undefined;
  let cancel: (() => void) | undefined;

  /** Nodes that return later are due later, so one timer is enough. */
  const expect = (nodes: Iterable<Node>): void => {
    if (cancel !== undefined || unwatch === undefined) return;
    const since = Math.min(...[...nodes].filter(hasReturned).map(({ status }) => status!.since));
    if (since === Number.POSITIVE_INFINITY) return;
    cancel = clock.after(Math.max(PAUSE_MS, Math.min(since + SETTLE_MS - clock.now(), SETTLE_MS)), () => void run());
  };

  const run = async (): Promise<void> => {
    await replicated.write(respread).catch((error) => logger.warn("failed to spread tasks again, retrying", { error }));
    cancel?.();
    cancel = undefined;
    expect(state.all("node"));
  };

  return {
    start() {
      unwatch = state.watch(({ events }) =>
        expect(events.flatMap((event) => (event.table === "node" ? event.object : []))),
      );
      expect(state.all("node"));
    },
    stop() {
      unwatch?.();
      cancel?.();
      unwatch = cancel = undefined;
    },
  };
};
