// Records the calls that this manager refused recently, for `tsctl cluster status` and the log. Limits per sender
// ensure that a client which tries forever can't fill memory or log, and can't hide the refusals of others.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { networkOf } from "#control-plane/state/reports/node-report.ts";
import type { Refusal } from "#proto/gen/quorum.ts";

/** Limit for all nodes together. The same limit applies to all clients without a certificate together. */
const MAX_KEPT = 100;
const MAX_OF_SENDER = 10;
const LOG_EVERY_MS = 60_000;
/** Log lines per LOG_EVERY_MS for all nodes together, and for all clients without a certificate together. */
const MAX_LINES = 20;

export type Refusals = {
  /**
   * Records a refused call.
   * @param nodeId undefined for a client without a certificate, which is identified by the network of its address
   * @param address "host:port" of the client
   * @param reason must be constant for one kind of refusal, because equal reasons of one sender are counted together
   */
  note(nodeId: string | undefined, address: string, reason: string): void;
  /** The newest first; at most 100 of nodes and 100 of clients without a certificate. */
  list(): Refusal[];
};

type Kept = Refusal & { readonly isNode: boolean; readonly loggedAt: number };

/** Returns a function that tells whether another line may be logged now. */
const createLineLimit = (clock: Clock): (() => boolean) => {
  let since = Number.NEGATIVE_INFINITY;
  let lines = 0;
  return () => {
    if (clock.monotonic() - since >= LOG_EVERY_MS) {
      since = clock.monotonic();
      lines = 0;
    }
    return ++lines <= MAX_LINES;
  };
};

export const createRefusals = (clock: Clock, logger: Logger): Refusals => {
  // Ordered by last occurrence, oldest first.
  const kept = new Map<string, Kept>();
  const [mayLogNode, mayLogAnonymous] = [createLineLimit(clock), createLineLimit(clock)];

  const keepNewest = (most: number, isSame: (refusal: Kept) => boolean): void => {
    const same = [...kept].filter(([, refusal]) => isSame(refusal));
    if (same.length > most) kept.delete(same[0]![0]);
  };

  return {
    note(nodeId, address, reason) {
      const isNode = nodeId !== undefined;
      const sender = nodeId ?? networkOf(address);
      const key = `${sender} ${reason}`;
      const at = clock.now();
      const before = kept.get(key);
      const count = (before?.count ?? 0) + 1;
      const isDue = at - (before?.loggedAt ?? 0) >= LOG_EVERY_MS;
      const isLogged = isDue && (isNode ? mayLogNode() : mayLogAnonymous());
      if (isLogged) logger.warn("refused a call", { sender, address, reason, count });
      kept.delete(key);
      const loggedAt = isLogged ? at : (before?.loggedAt ?? 0);
      kept.set(key, { sender, address, reason, count, at, isNode, loggedAt });
      keepNewest(MAX_OF_SENDER, (refusal) => refusal.sender === sender);
      keepNewest(MAX_KEPT, (refusal) => refusal.isNode === isNode);
    },
    list: () => [...kept.values()].reverse().map(({ isNode: _, loggedAt: _at, ...refusal }) => refusal),
  };
};
