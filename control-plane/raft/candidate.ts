// Elections. A candidate first holds a pre-vote (§9.6), which shows whether it could win without disturbing the present
// leader. Only if it could does it raise its term and hold the real vote.
import { becomeFollower, type Core } from "#control-plane/raft/core.ts";
import { becomeLeader } from "#control-plane/raft/leader.ts";
import { voteResult } from "#control-plane/raft/quorum.ts";
import type { MessageOf } from "#control-plane/raft/types.ts";

/**
 * Starts an election. "transfer" means that the leader asked for it: the member skips the pre-vote, and the others vote
 * although they still hear the leader.
 */
export const campaign = (core: Core, kind: "pre-vote" | "vote" | "transfer"): void => {
  const real = kind !== "pre-vote";
  const leaderLost = !real && core.leaderLost;
  core.resetRole(real ? core.term + 1 : core.term);
  core.restartElectionTimer();
  if (leaderLost) {
    // The other members may not have noticed yet that the leader is gone, so the pre-vote is repeated soon. A real vote
    // gets the usual timeout, because each voter has to sync first.
    core.leaderLost = true;
    core.electionTimeout = Math.min(core.electionTimeout, 2 * core.conf.voters.length);
  }
  core.role = real ? "candidate" : "pre-candidate";
  if (real) {
    core.vote = core.id;
    // The next Ready contains this vote. It counts once that Ready is on disk.
    core.selfVoteToken = core.nextToken;
  }
  const { lastIndex, lastTerm } = core.log;
  const body = { kind: real ? "vote" : "pre-vote", lastIndex, lastTerm, transfer: kind === "transfer" } as const;
  for (const id of core.conf.voters) {
    if (id !== core.id) core.send(id, body, real ? core.term : core.term + 1);
  }
  if (!real) recordVote(core, core.id, true);
};

/** Records the answer of a voter, of which only the first one counts, and ends the election when it is decided. */
export const recordVote = (core: Core, from: number, granted: boolean): void => {
  if (!core.votes.has(from)) core.votes.set(from, granted);
  const result = voteResult(core.conf.voters, core.votes);
  if (result === "lost") becomeFollower(core, core.term, 0);
  if (result === "won") core.role === "candidate" ? becomeLeader(core) : campaign(core, "vote");
};

/**
 * Answers a vote or pre-vote request, in any role. Learners vote too, because they may have been promoted to voters
 * without knowing it yet.
 */
export const handleVoteRequest = (core: Core, m: MessageOf<"vote" | "pre-vote">): void => {
  const isPreVote = m.kind === "pre-vote";
  const kind = isPreVote ? "pre-vote-response" : "vote-response";
  const canVote = core.vote === m.from || (core.vote === 0 && core.leader === 0) || (isPreVote && m.term > core.term);
  if (!canVote || !core.log.isUpToDate(m.lastIndex, m.lastTerm)) {
    core.send(m.from, { kind, reject: true });
    return;
  }
  // A granted pre-vote is answered with the term of the request, which this member has not entered.
  core.send(m.from, { kind, reject: false }, m.term);
  if (!isPreVote) {
    core.electionElapsed = 0;
    core.vote = m.from;
  }
};
