// What an order needs from the nodes.
import type { Clock } from "#base/clock.ts";
import { sleepWith } from "#base/sleep.ts";
import type { Dispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { contains, isLoopback } from "#net/model/cidr.ts";
import { nodeState } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";

/** One node that hangs must not keep certificates from being renewed. */
const VIEWS_LIMIT_MS = 30_000;
/** For nodes without a session. They have none just after a change of the leader. */
const SESSION_RETRY_MS = 250;

/** Resolves when all nodes that are ready have applied the present state, or after the limit with the names of the others. */
export const untilNodesCaughtUp = async (
  state: ReadTx,
  dispatcher: Pick<Dispatcher, "caughtUp">,
  clock: Clock,
  signal: AbortSignal,
  limitMs: number = VIEWS_LIMIT_MS,
): Promise<string[]> => {
  const end = clock.monotonic() + limitMs;
  const isLate = async (nodeId: string): Promise<boolean> => {
    while (!signal.aborted && clock.monotonic() < end) {
      const node = state.get("node", nodeId);
      if (node === undefined || nodeState(node) !== "ready") return false;
      if (await dispatcher.caughtUp(nodeId, end - clock.monotonic())) return false;
      await sleepWith(clock)(SESSION_RETRY_MS, signal);
    }
    return true;
  };
  const nodes = [...state.all("node")];
  const late = await Promise.all(nodes.map(({ id }) => isLate(id)));
  return nodes.filter((_, i) => late[i]).map(nodeName);
};

export const isClusterAddress = (state: ReadTx, address: string): boolean =>
  state.nodesByAddress(address).length > 0 ||
  state.cluster()?.spec?.floating?.addresses.includes(address) ||
  [...state.all("node")].some(({ description }) =>
    description?.addresses.some((prefix) => !isLoopback(address) && contains(prefix, address)),
  );
