// Limits how often a worker changes its containers and networks, and begins to watch them. Each change is an entry in the
// replicated log, which a compromised worker must not fill, and each watch begins with a look at the whole state.

import type { Clock } from "#base/clock.ts";
import { fieldError } from "#base/errors.ts";
import { createBudgets } from "#base/flow-control/budgets.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { sleepWith } from "#base/sleep.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** The cost of a call: 20 ms, and 2 s per MB. A worker can create, start and remove 15 usual containers per second. */
const CALL_MS = 20;
const BYTES_PER_MS = 512;
/** The cost that a worker may use in advance. It suffices to start about 200 containers at once. */
const BURST_MS = 10_000;
/**
 * Waiting requests occupy memory, so further ones are refused. An agent never gets that far: it has at most 64 calls at a
 * time (`proto/rpc/listener.ts`).
 */
const MAX_WAIT_MS = 10_000;

/** A worker, or a deployer with its name as `party`. */
type Caller = Pick<RpcContext, "signal"> & (Pick<RpcContext, "peer"> | { readonly party: string });

/**
 * Returns a function that resolves when the calling worker may go on with `request`. It rejects with `unavailable` if too
 * many calls of this worker are waiting already.
 */
export const createCallLimit = (clock: Clock) => {
  const budgets = createBudgets(clock, BURST_MS);
  const sleep = sleepWith(clock);
  return async (request: unknown, caller: Caller): Promise<void> => {
    const party = "party" in caller ? caller.party : caller.peer!.nodeId;
    const waitMs = budgets.waitMs(party);
    if (waitMs > MAX_WAIT_MS)
      throw fieldError("unavailable", "node", `${party} has made too many calls`, "Try again in some seconds");
    budgets.spend(party, CALL_MS + messageBytes(request) / BYTES_PER_MS);
    if (waitMs > 0) await sleep(waitMs, caller.signal);
  };
};
