// Handles the messages of the leader on a follower.
import { campaign } from "#control-plane/store/log/raft-algorithm/candidate.ts";
import type { Core } from "#control-plane/store/log/raft-algorithm/core.ts";
import type { Message, MessageOf, SnapshotMeta } from "#control-plane/store/log/raft-algorithm/types.ts";

export const followerStep = (core: Core, m: Message): void => {
  switch (m.kind) {
    case "append":
      onLeaderMessage(core, m.from);
      handleAppend(core, m);
      return;
    case "heartbeat":
      onLeaderMessage(core, m.from);
      core.log.commitTo(m.commit);
      core.send(m.from, { kind: "heartbeat-response", round: m.round });
      return;
    case "snapshot":
      onLeaderMessage(core, m.from);
      handleSnapshot(core, m);
      return;
    case "timeout-now":
      if (core.promotable) campaign(core, "transfer");
      return;
    case "transfer-leader":
      if (core.leader !== 0) core.send(core.leader, { kind: "transfer-leader", target: m.target });
      return;
    case "read-index-response":
      core.readStates.push({ context: m.context, index: m.index });
      return;
    default:
  }
};

const onLeaderMessage = (core: Core, leader: number): void => {
  // If `leaderLost` was set, the leader is alive and only the connection was broken.
  const isNews = core.leader === 0 || core.leaderLost;
  core.leader = leader;
  core.leaderLost = false;
  core.countLeader();
  core.silences.heard(core.silences.now);
  if (isNews || core.drawnFrom !== core.leaderTimeout) core.restartElectionTimer();
  core.electionElapsed = 0;
};

/**
 * Called when the connection to the leader broke. Its process has probably ended, so the followers don't wait for the
 * election timeout. Each of them waits a different short time before its pre-vote, in the order of their ids, because
 * simultaneous campaigns would split the votes. If only this connection broke, the other members still hear the leader
 * and refuse.
 */
export const onLeaderConnectionLost = (core: Core): void => {
  const position = core.conf.voters.filter((id) => id !== core.leader).indexOf(core.id);
  core.leaderLost = true;
  if (position >= 0) core.electionTimeout = Math.min(core.electionTimeout, core.electionElapsed + 2 * (position + 1));
};

const sendAccepted = (core: Core, to: number, index: number): void =>
  core.send(to, { kind: "append-response", index, reject: false, hintIndex: 0, hintTerm: 0 });

const handleAppend = (core: Core, m: MessageOf<"append">): void => {
  const { log } = core;
  if (m.prevIndex < log.committed) {
    sendAccepted(core, m.from, log.committed);
    return;
  }
  const last = log.acceptAppend(m.prevIndex, m.prevTerm, m.entries);
  if (last !== undefined) {
    // Commits only what is known to match the leader's log. Later entries in this log may come from another leader.
    log.commitTo(Math.min(m.commit, last));
    sendAccepted(core, m.from, last);
    return;
  }
  const hint = log.findConflictByTerm(Math.min(m.prevIndex, log.lastIndex), m.prevTerm);
  core.send(m.from, {
    kind: "append-response",
    index: m.prevIndex,
    reject: true,
    hintIndex: hint.index,
    hintTerm: hint.term,
  });
};

const handleSnapshot = (core: Core, m: MessageOf<"snapshot">): void => {
  restore(core, m.snapshot);
  sendAccepted(core, m.from, core.log.committed);
};

const restore = (core: Core, snapshot: SnapshotMeta): void => {
  const { log } = core;
  if (snapshot.index <= log.committed) return;
  if (log.term(snapshot.index) === snapshot.term) {
    log.commitTo(snapshot.index);
    return;
  }
  log.restore(snapshot);
  // The members come from the snapshot too. Majorities of older members might not overlap with those of the present
  // ones.
  core.conf = snapshot.conf;
  core.snapshot = snapshot;
};
