// Limits how much time a manager spends on decoding the messages of workers and of clients without a certificate. Otherwise
// one of them could block the leader until the other managers elect another one, and then block that one.

import type { Clock } from "#base/clock.ts";
import { createBudgets } from "#base/flow-control/budgets.ts";
import { sleepWith } from "#base/sleep.ts";
import { CountingReader, noReadLimit, type ReadLimit } from "#proto/rpc/read-limit.ts";
import type { Peer } from "#proto/rpc/server.ts";

/** A request for a certificate takes up to 800 reads, most of them for the facts about its host. */
const ANONYMOUS_READS = 1_000;
/** The largest message of an agent has 10,000 flows, and takes about 300,000 reads. These last some 50 ms. */
const WORKER_READS = 400_000;
/** A worker can use about a fifth of the manager's time. That is enough for more than 100,000 log lines per second. */
const READS_PER_MS = 1_000;
const BURST_MS = 100;

const forAnonymous: ReadLimit = (bytes, decode) => decode(new CountingReader(bytes, ANONYMOUS_READS));

/** Returns the limit for a caller. All calls of a worker share one, and so do those of a user. */
export const createReadLimits = (clock: Clock): ((peer: Peer | undefined, account?: string) => ReadLimit) => {
  const budgets = createBudgets(clock, BURST_MS);
  const sleep = sleepWith(clock);
  /** The last waiting message of each worker. They wait in line, so that streams of logs can't starve the heartbeats. */
  const lastInLine = new Map<string, Promise<unknown>>();

  const forWorker =
    (nodeId: string): ReadLimit =>
    (bytes, decode) => {
      const read = () => {
        const reader = new CountingReader(bytes, WORKER_READS);
        try {
          return decode(reader);
        } finally {
          budgets.spend(nodeId, reader.reads / READS_PER_MS);
        }
      };
      const before = lastInLine.get(nodeId);
      if (before === undefined && budgets.waitMs(nodeId) === 0) return read();
      const readInTurn = async () => {
        await before;
        const waitMs = budgets.waitMs(nodeId);
        if (waitMs > 0) await sleep(waitMs);
        return read();
      };
      const message = readInTurn();
      const over = Promise.allSettled([message]).then(() => {
        if (lastInLine.get(nodeId) === over) lastInLine.delete(nodeId);
      });
      lastInLine.set(nodeId, over);
      return message;
    };

  return (peer, account) => {
    if (account !== undefined) return forWorker(`user ${account}`);
    if (peer === undefined) return forAnonymous;
    return peer.role === "manager" ? noReadLimit : forWorker(peer.nodeId);
  };
};
