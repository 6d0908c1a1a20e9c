// Checks that the quorum is really lost before a manager continues alone. Otherwise there would be two clusters.
import type { Client } from "@grpc/grpc-js";
import { fieldError } from "#base/errors.ts";
import { QuorumDefinition, type QuorumStatusResponse } from "#proto/gen/quorum.ts";
import { createClient } from "#proto/rpc/client.ts";

/** A manager needs up to 1.5 s to answer, because it asks the others first. */
const DEADLINE_MS = 3_000;

/**
 * Asks all managers at the same time. Throws `conflict` if one of them has a quorum, or if this manager was removed
 * from the cluster. Managers that don't answer are ignored. Returns the status of `own`.
 * @param own the manager of this node, undefined if it is not running
 */
export const requireNoQuorum = async (
  own: Client | undefined,
  others: readonly Client[],
): Promise<QuorumStatusResponse | undefined> => {
  const ask = (channel: Client): Promise<QuorumStatusResponse | undefined> =>
    createClient(QuorumDefinition, channel)
      .status({}, { deadlineMs: DEADLINE_MS })
      .catch(() => undefined);
  const [mine, ...theirs] = await Promise.all([own ? ask(own) : undefined, ...others.map(ask)]);
  const self = mine?.members.find((m) => m.nodeId === mine.answeredBy);
  if (self?.role === "removed")
    throw fieldError(
      "conflict",
      "manager",
      "it was removed from the cluster, which still has a quorum",
      "Run `tsctl cluster leave --force`, then join again",
    );
  for (const status of [mine, ...theirs]) {
    if (status === undefined || status.reachableVoters < status.needed) continue;
    const leader = status.members.find((m) => m.leader);
    const leadership = leader
      ? `${leader.name || leader.nodeId} (${leader.addr}) is the leader`
      : "an election is in progress";
    throw fieldError(
      "conflict",
      "quorum",
      `it is not lost: ${status.reachableVoters} of ${status.voters} managers can be reached, and ${leadership}`,
      "Remove lost managers with `tsctl node demote` and `tsctl node rm`",
    );
  }
  return mine;
};
