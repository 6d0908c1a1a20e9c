// The public interface of the raft core. The host passes in ticks, messages and proposals, and calls `ready` to get
// what it has to write, send and apply. All calls are synchronous, so the state can't change between two of them.
// Section numbers (§) refer to Ongaro's dissertation, "Consensus: Bridging Theory and Practice".
import { assert } from "#base/assert.ts";
import { electionTick, handleVoteRequest, recordVote } from "#control-plane/store/log/raft-algorithm/candidate.ts";
import { changedConf } from "#control-plane/store/log/raft-algorithm/conf-change.ts";
import { becomeFollower, Core, type RaftConfig } from "#control-plane/store/log/raft-algorithm/core.ts";
import { followerStep, onLeaderConnectionLost } from "#control-plane/store/log/raft-algorithm/follower.ts";
import {
  leaderStep,
  leaderTick,
  propose,
  proposeConfChange,
  startTransfer,
  updateProgress,
} from "#control-plane/store/log/raft-algorithm/leader.ts";
import { addRead, advanceCommit, bytesOf, flush } from "#control-plane/store/log/raft-algorithm/replicate.ts";
import type {
  ConfChange,
  ConfState,
  HardState,
  Message,
  ProposeResult,
  Ready,
  SnapshotMeta,
  Status,
  Summary,
} from "#control-plane/store/log/raft-algorithm/types.ts";

export type RaftNode = {
  /** Advances the time by one tick. `isLate`: the process was blocked, so a leader's heartbeats are overdue. */
  tick(isLate?: boolean): void;
  /** Sets a lower limit for the election timeout while there is a leader, in ticks. */
  expectSilence(ticks: number): void;
  /** Handles a received message. Pass a "snapshot" message only after its data has arrived completely. */
  step(m: Message): void;
  propose(data: Uint8Array): ProposeResult;
  proposeConfChange(change: ConfChange): ProposeResult;
  /**
   * Requests a read index (§6.4), which appears in `Ready.readStates` with the same `context`. A context must not be
   * reused, not even after a restart. The request may get lost; repeat it with a new context.
   */
  readIndex(context: number): void;
  transferLeadership(to: number): void;
  /** Returns the work that is new since the last call; null if there is none. */
  ready(): Ready | null;
  /** Reports that the Ready with this token and all earlier ones are on disk. */
  stabilized(token: number): void;
  /** Reports that the host has applied the log up to `index`, or restored a snapshot of that index. */
  applied(index: number): void;
  /** Applies a committed "conf" entry and returns the new members. Call it before `applied`. */
  applyConfChange(change: ConfChange): ConfState;
  /** Reports that a snapshot is on disk and can be sent to members that are far behind. */
  snapshotted(snapshot: SnapshotMeta): void;
  /**
   * Drops entries up to `index`, but none after the newest snapshot. Drops more if the remaining entries before the
   * snapshot have more than `maxKeptBytes`.
   */
  compact(index: number, maxKeptBytes?: number): void;
  /** Returns the term of an entry that is not compacted, for the metadata of a snapshot. */
  termAt(index: number): number;
  /** Returns the size of the committed entries after `index`; infinite if some are compacted. Takes linear time. */
  committedBytesAfter(index: number): number;
  /** Reports that messages to that member could not be sent. */
  reportUnreachable(id: number): void;
  /**
   * Reports that a connection to or from that member was closed by the other side, which happens immediately when its
   * process dies. If the member is still alive, this costs only a pre-vote that is refused.
   */
  peerLost(id: number): void;
  /** Reports that the transfer of a snapshot to that member has ended. */
  reportSnapshot(id: number, ok: boolean): void;
  status(): Status;
  /** The part of the status that is available without computation, for use in every turn. */
  summary(): Summary;
};

export const createRaftNode = (config: RaftConfig): RaftNode => {
  const core = new Core(config);
  const { log } = core;
  let lastHardState: HardState = hardStateOf(core);

  return {
    tick: (isLate = false) => {
      core.calmDown();
      core.silences.tick();
      if (isLate && core.role === "leader") core.heartbeatDue = true;
      if (core.role === "leader") leaderTick(core);
      else electionTick(core);
    },
    expectSilence: (ticks) => {
      core.minLeaderTimeout = ticks;
    },
    step: (m) => step(core, m),
    propose: (data) => propose(core, data),
    proposeConfChange: (change) => proposeConfChange(core, change),
    readIndex: (context) => {
      if (core.role === "leader") addRead(core, context, core.id);
      else if (core.leader !== 0) core.send(core.leader, { kind: "read-index", context });
    },
    transferLeadership: (to) => {
      if (core.role === "leader") startTransfer(core, to);
      else if (core.leader !== 0) core.send(core.leader, { kind: "transfer-leader", target: to });
    },
    ready: () => {
      if (core.role === "leader") flush(core);
      const hardState = hardStateOf(core);
      const termOrVoteChanged = hardState.term !== lastHardState.term || hardState.vote !== lastHardState.vote;
      const changed = termOrVoteChanged || hardState.commit !== lastHardState.commit;
      if (
        !changed &&
        !log.hasUnsubmitted &&
        !log.hasCommitted &&
        core.messages.length + core.afterSync.length + core.readStates.length === 0
      ) {
        return null;
      }
      const token = core.nextToken++;
      const { entries, snapshot } = log.takeUnstable(token);
      const { messages, afterSync, readStates } = core;
      core.messages = [];
      core.afterSync = [];
      core.readStates = [];
      lastHardState = hardState;
      const mustSync = termOrVoteChanged || entries.length > 0 || snapshot !== null;
      if (mustSync) core.syncingToken = token;
      return {
        token,
        hardState: changed ? hardState : null,
        entries,
        snapshot,
        messages,
        afterSync,
        committed: log.takeCommitted(config.maxCommittedBytes),
        readStates,
        mustSync,
      };
    },
    stabilized: (token) => {
      log.stabilized(token);
      if (token >= core.syncingToken) core.syncingToken = 0;
      if (core.role === "leader") advanceCommit(core);
      if (core.role === "candidate" && core.selfVoteToken <= token) recordVote(core, core.id, true);
    },
    applied: (index) => log.appliedTo(index),
    applyConfChange: (change) => {
      core.conf = changedConf(core.conf, change);
      if (core.role !== "leader") return core.conf;
      updateProgress(core);
      if (!core.conf.voters.includes(core.id)) {
        // Before it steps down, it tells the others that its removal is committed.
        flush(core);
        becomeFollower(core, core.term, 0);
      }
      return core.conf;
    },
    snapshotted: (snapshot) => {
      if (snapshot.index > (core.snapshot?.index ?? 0)) core.snapshot = snapshot;
    },
    compact: (index, maxKeptBytes = Number.POSITIVE_INFINITY) => {
      const covered = core.snapshot?.index ?? 0;
      log.compact(Math.max(Math.min(index, covered), log.startOfTail(covered, maxKeptBytes) - 1));
    },
    termAt: (index) => {
      const term = log.term(index);
      assert(term !== undefined, `entry ${index} is compacted`);
      return term;
    },
    committedBytesAfter: (index) =>
      index + 1 < log.firstIndex
        ? Number.POSITIVE_INFINITY
        : bytesOf(log.slice(index + 1, log.committed, Number.POSITIVE_INFINITY)),
    reportUnreachable: (id) => {
      const progress = core.progress.get(id);
      // Messages in flight are probably lost.
      if (progress?.state === "replicate") progress.becomeProbe();
    },
    peerLost: (id) => {
      if (core.role === "follower" && core.leader === id) onLeaderConnectionLost(core);
      // The transfer has failed. Accept proposals again.
      if (core.transferee === id) core.transferee = 0;
    },
    reportSnapshot: (id, ok) => {
      const progress = core.progress.get(id);
      if (progress?.state !== "snapshot") return;
      if (!ok) progress.snapshotFailed();
      progress.becomeProbe();
      // Replication continues with the member's own answer or the next heartbeat.
      progress.pauseProbe();
    },
    status: () => statusOf(core),
    summary: () => core,
  };
};

const hardStateOf = (core: Core): HardState => ({ term: core.term, vote: core.vote, commit: core.log.committed });

const step = (core: Core, m: Message): void => {
  if (m.to !== core.id || core.conf.removed.includes(m.from)) return;
  if (m.term < core.term) {
    stepOlderTerm(core, m);
    return;
  }
  if (m.term > core.term && !enterTerm(core, m)) return;
  if (m.kind === "vote" || m.kind === "pre-vote") {
    handleVoteRequest(core, m);
    return;
  }
  if (core.role === "leader") {
    leaderStep(core, m);
    return;
  }
  if (core.role === "follower") {
    followerStep(core, m);
    return;
  }
  candidateStep(core, m);
};

const stepOlderTerm = (core: Core, m: Message): void => {
  if (m.kind === "append" || m.kind === "heartbeat" || m.kind === "snapshot") {
    // With pre-vote and check-quorum, a member with a higher term can neither win an election nor accept the leader.
    // This answer makes the leader step down, and the next election uses a higher term.
    core.send(m.from, { kind: "append-response", index: 0, reject: true, hintIndex: 0, hintTerm: 0 });
  }
  if (m.kind === "pre-vote") core.send(m.from, { kind: "pre-vote-response", reject: true });
};

/**
 * Handles a message with a higher term, and enters that term unless it is only a pre-vote. Returns false to ignore it.
 */
const enterTerm = (core: Core, m: Message): boolean => {
  if (m.kind === "vote" || m.kind === "pre-vote") {
    if (core.inLease && !m.transfer) return false;
    if (m.kind === "pre-vote") return true;
  }
  // A granted pre-vote refers to the next term, which is not entered yet.
  if (m.kind === "pre-vote-response" && !m.reject) return true;
  const fromLeader = m.kind === "append" || m.kind === "heartbeat" || m.kind === "snapshot";
  becomeFollower(core, m.term, fromLeader ? m.from : 0);
  return true;
};

const statusOf = (core: Core): Status => ({
  id: core.id,
  role: core.role,
  term: core.term,
  vote: core.vote,
  leader: core.leader,
  commit: core.log.committed,
  applied: core.log.applied,
  firstIndex: core.log.firstIndex,
  lastIndex: core.log.lastIndex,
  conf: core.conf,
  transferee: core.transferee,
  progress: [...core.progress]
    .map(([id, p]) => ({
      id,
      learner: p.learner,
      match: id === core.id ? core.log.stable : p.match,
      next: p.next,
      state: p.state,
      recentActive: p.recentActive || id === core.id,
    }))
    .sort((a, b) => a.id - b.id),
});

const candidateStep = (core: Core, m: Message): void => {
  switch (m.kind) {
    // These come only from the leader, so another member has won this term.
    case "append":
    case "heartbeat":
    case "snapshot":
      becomeFollower(core, m.term, m.from);
      followerStep(core, m);
      return;
    case "vote-response":
      if (core.role === "candidate") recordVote(core, m.from, !m.reject);
      return;
    case "pre-vote-response":
      // A grant has the term of the request. Grants for an earlier pre-vote don't count.
      if (core.role === "pre-candidate" && m.term === core.term + (m.reject ? 0 : 1)) {
        recordVote(core, m.from, !m.reject);
      }
      return;
    default:
  }
};
