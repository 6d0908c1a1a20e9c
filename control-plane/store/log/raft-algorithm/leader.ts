// The leader: proposals, answers of the members, check-quorum and leadership transfer.
import { encodeConfChange } from "#control-plane/store/log/raft-algorithm/conf-change.ts";
import { becomeFollower, type Core } from "#control-plane/store/log/raft-algorithm/core.ts";
import { entryBytes } from "#control-plane/store/log/raft-algorithm/log.ts";
import type { Progress } from "#control-plane/store/log/raft-algorithm/progress.ts";
import { committedIndex, quorumActive } from "#control-plane/store/log/raft-algorithm/quorum.ts";
import {
  addRead,
  advanceCommit,
  bytesOf,
  confirmReads,
  sendAppend,
  sendHeartbeats,
} from "#control-plane/store/log/raft-algorithm/replicate.ts";
import type {
  ConfChange,
  EntryType,
  Message,
  MessageOf,
  ProposeRefusal,
  ProposeResult,
} from "#control-plane/store/log/raft-algorithm/types.ts";

export const becomeLeader = (core: Core): void => {
  const { log, conf } = core;
  core.resetRole(core.term);
  core.role = "leader";
  core.leader = core.id;
  core.countLeader();
  core.electionElapsed = 0;
  const next = log.lastIndex + 1;
  for (const id of conf.voters) core.progress.set(id, core.newProgress(next, false, id === core.id));
  for (const id of conf.learners) core.progress.set(id, core.newProgress(next, true, false));
  core.uncommittedBytes = bytesOf(log.slice(log.committed + 1, log.lastIndex, Number.POSITIVE_INFINITY));
  // Committing this empty entry also commits the entries of earlier terms (§3.6.2). Membership changes have to wait
  // until it is applied. This fixes a bug in the single-server changes of the dissertation (Ongaro, "bug in
  // single-server membership changes", raft-dev mailing list, 2015).
  core.pendingConfIndex = appendEntry(core, "normal", new Uint8Array(0));
};

const appendEntry = (core: Core, type: EntryType, data: Uint8Array): number => {
  const entry = { term: core.term, index: core.log.lastIndex + 1, type, data };
  core.log.append([entry]);
  core.uncommittedBytes += entryBytes(entry);
  return entry.index;
};

const refused = (reason: ProposeRefusal): ProposeResult => ({ ok: false, reason });

const proposeEntry = (core: Core, type: EntryType, data: Uint8Array): ProposeResult => {
  if (core.role !== "leader") return refused("not_leader");
  if (core.transferee !== 0) return refused("transferring");
  // The first uncommitted entry is always accepted, however large it is.
  const bytes = core.uncommittedBytes;
  if (bytes > 0 && bytes + data.length > core.config.maxUncommittedBytes) return refused("dropped");
  return { ok: true, index: appendEntry(core, type, data), term: core.term };
};

export const propose = (core: Core, data: Uint8Array): ProposeResult => proposeEntry(core, "normal", data);

export const proposeConfChange = (core: Core, change: ConfChange): ProposeResult => {
  if (core.role === "leader" && core.pendingConfIndex > core.log.applied) return refused("conf_pending");
  const result = proposeEntry(core, "conf", encodeConfChange(change));
  if (result.ok) core.pendingConfIndex = result.index;
  return result;
};

/**
 * Advances the leader's time by one tick. A leader that has not heard from a majority for an election timeout steps
 * down (check-quorum, §6.2), so that clients don't keep waiting for it.
 */
export const leaderTick = (core: Core): void => {
  const { silences } = core;
  const heardAt = (id: number): number => (id === core.id ? silences.now : (core.progress.get(id)?.heardAt ?? 0));
  const majorityHeardAt = committedIndex(core.conf.voters, heardAt);
  if (majorityHeardAt > 0) silences.heard(majorityHeardAt);
  if (++core.electionElapsed >= core.leaderTimeout) {
    core.electionElapsed = 0;
    if (!quorumActive(core.conf.voters, (id) => id === core.id || core.progress.get(id)?.recentActive === true)) {
      becomeFollower(core, core.term, 0);
      return;
    }
    for (const progress of core.progress.values()) progress.recentActive = false;
    // A transfer that takes this long has failed. Accept proposals again.
    core.transferee = 0;
  }
  if (++core.heartbeatElapsed >= core.config.heartbeatTicks) sendHeartbeats(core);
};

export const leaderStep = (core: Core, m: Message): void => {
  if (m.kind === "read-index") {
    addRead(core, m.context, m.from);
    return;
  }
  if (m.kind === "transfer-leader") {
    startTransfer(core, m.target);
    return;
  }
  const progress = core.progress.get(m.from);
  if (progress === undefined) return;
  if (m.kind === "append-response") {
    progress.recentActive = true;
    m.reject ? handleRejection(core, m, progress) : handleAck(core, m, progress);
  }
  if (m.kind === "heartbeat-response") {
    progress.recentActive = true;
    progress.heardAt = core.silences.now;
    progress.resumeProbe();
    if (progress.state === "replicate") progress.freeOldest();
    // Sent even if there is nothing new: if the last append was lost, the member rejects this one.
    if (progress.match < core.log.lastIndex) sendAppend(core, m.from, progress, true);
    progress.round = Math.max(progress.round, m.round);
    confirmReads(core);
  }
};

const handleRejection = (core: Core, m: MessageOf<"append-response">, progress: Progress): void => {
  // Goes back to the last entry at which both logs may agree, skipping whole terms instead of single entries.
  const hint = m.hintTerm > 0 ? core.log.findConflictByTerm(m.hintIndex, m.hintTerm).index : m.hintIndex;
  if (progress.rejected(m.index, hint) && progress.state === "replicate") progress.becomeProbe();
};

const handleAck = (core: Core, m: MessageOf<"append-response">, progress: Progress): void => {
  const advanced = progress.acked(m.index);
  if (!advanced && !(progress.state === "probe" && progress.match === m.index)) return;
  if (progress.state === "probe") progress.becomeReplicate();
  if (progress.state === "snapshot" && progress.match + 1 >= core.log.firstIndex) progress.becomeReplicate();
  advanceCommit(core);
  finishTransfer(core);
};

/** Starts a leadership transfer (§3.10). Proposals are refused until it ends; ignored if `to` is not another voter. */
export const startTransfer = (core: Core, to: number): void => {
  const progress = core.progress.get(to);
  if (to === core.id || progress === undefined || progress.learner) return;
  core.transferee = to;
  core.electionElapsed = 0;
  finishTransfer(core);
};

const finishTransfer = (core: Core): void => {
  const progress = core.progress.get(core.transferee);
  if (progress?.match === core.log.lastIndex) core.send(core.transferee, { kind: "timeout-now" });
};

/** Updates the leader's progress records after a membership change was applied to `core.conf`. */
export const updateProgress = (core: Core): void => {
  const { conf, progress, log } = core;
  for (const id of [...progress.keys()]) {
    if (!conf.voters.includes(id) && !conf.learners.includes(id) && id !== core.id) progress.delete(id);
  }
  for (const id of [...conf.voters, ...conf.learners]) {
    const learner = conf.learners.includes(id);
    const known = progress.get(id);
    if (known !== undefined) known.learner = learner;
    // A new member counts as active at first. Otherwise check-quorum might end the term before it can answer.
    else progress.set(id, core.newProgress(log.lastIndex + 1, learner, true));
  }
  if (!progress.has(core.transferee)) core.transferee = 0;
  // With fewer voters, a smaller majority may commit more entries.
  advanceCommit(core);
  confirmReads(core);
};
