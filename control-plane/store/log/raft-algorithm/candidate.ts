// Elections. A candidate first holds a pre-vote (§9.6), which shows whether it could win without disturbing the present
// leader. Only if it could does it raise its term and hold the real vote.
import { becomeFollower, type Core } from "#control-plane/store/log/raft-algorithm/core.ts";
import { becomeLeader } from "#control-plane/store/log/raft-algorithm/leader.ts";
import { voteResult } from "#control-plane/store/log/raft-algorithm/quorum.ts";
import type { MessageOf } from "#control-plane/store/log/raft-algorithm/types.ts";

/** A candidate waits for votes at most this many election timeouts. */
const MAX_VOTE_TIMEOUTS = 16;

/** Gives the voters more time to sync their votes. */
const extendElection = (core: Core, ticks: number): void => {
  core.electionTimeout = Math.min(core.electionTimeout + ticks, MAX_VOTE_TIMEOUTS * core.config.electionTicks);
};

/** Advances the time of a member that does not lead by one tick, and starts an election when it is due. */
export const electionTick = (core: Core): void => {
  // Votes wait for the disk. So a member does not campaign during a sync, and its timer rests during an election.
  const isSyncing = core.syncingToken !== 0;
  if (!isSyncing || core.leader !== 0) core.electionElapsed++;
  // The disks of the voters may be as slow as this one, and busy with another sync first.
  if (isSyncing && core.role === "candidate") extendElection(core, 2);
  // A single voter can't disturb another leader, so it does not wait for the timeout.
  const isOnlyVoter = core.role === "follower" && core.conf.voters.length === 1;
  const due = isOnlyVoter || core.electionElapsed >= core.electionTimeout;
  if (due && !isSyncing && core.promotable) campaign(core, "pre-vote");
};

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
    // Each election without a result doubles the timeout: the voters may be slower than this member.
    extendElection(core, core.electionTimeout * (2 ** core.campaigns++ - 1));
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
