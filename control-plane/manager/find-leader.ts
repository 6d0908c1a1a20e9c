// Finds the manager that has to answer a call: the current leader. Calls wait while an election is in progress.
import type { Client } from "@grpc/grpc-js";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Leadership } from "#control-plane/store/leadership.ts";

/** How long a call waits for an election to end before it is refused. */
const LEADER_WAIT_MS = 5_000;
/** How long to wait for a connection to the leader before looking up the leader again. */
const CONNECT_WAIT_MS = 250;

export type FindLeader = {
  readonly leadership: Pick<Leadership, "settled" | "leading" | "leaderAddr">;
  /** host:port of this manager. */
  readonly own: string;
  readonly dial: (address: string) => Client;
  /** Whether the channel is connected within `timeoutMs`. */
  readonly connected: (channel: Client, timeoutMs: number) => Promise<boolean>;
  readonly clock: Clock;
  /** Why the datastore can't be used, or "". Absent with the embedded log. */
  readonly problem?: (() => string) | undefined;
  /** Why this manager does not serve although it was elected, or "". */
  readonly refusal?: () => string;
};

/**
 * Returns a connected channel to the leader, or `undefined` if this manager leads. Throws `unavailable` if no reachable
 * manager leads within 5 s. No request is sent while it waits, so the caller's request is never sent twice.
 */
export const findLeader = async (options: FindLeader): Promise<Client | undefined> => {
  const { leadership, own, dial, connected, clock } = options;
  const deadline = clock.monotonic() + LEADER_WAIT_MS;
  for (let left = LEADER_WAIT_MS; left > 0; left = deadline - clock.monotonic()) {
    await leadership.settled(left);
    if (leadership.leading()) return undefined;
    const address = leadership.leaderAddr();
    if (address === "" || address === own) break;
    // A leader that has just died is still reported until another one is elected.
    const channel = dial(address);
    if (await connected(channel, Math.min(left, CONNECT_WAIT_MS))) return channel;
  }
  const refusal = options.refusal?.();
  if (refusal) throw new TswarmError("unavailable", `no manager leads: ${refusal}.`);
  const reason = options.problem
    ? options.problem() || "the leader can't be reached, or an election is in progress"
    : "a majority of the managers can't be reached, or an election is in progress";
  throw new TswarmError(
    "unavailable",
    `no manager leads: ${reason}. Try again, and check the managers with \`tsctl cluster status\`.`,
  );
};
