// Replication on the leader: sends appends, heartbeats and snapshots, and computes from the answers what is committed.
import type { Core } from "#control-plane/store/log/raft-algorithm/core.ts";
import { entryBytes } from "#control-plane/store/log/raft-algorithm/log.ts";
import type { Progress } from "#control-plane/store/log/raft-algorithm/progress.ts";
import { committedIndex } from "#control-plane/store/log/raft-algorithm/quorum.ts";
import type { Entry } from "#control-plane/store/log/raft-algorithm/types.ts";

/** Sends everything that became due since the last Ready. So all proposals of one turn are sent in one message. */
export const flush = (core: Core): void => {
  if (core.heartbeatDue) sendHeartbeats(core);
  for (const [id, progress] of core.progress) {
    if (id !== core.id) while (sendAppend(core, id, progress, false));
  }
};

/**
 * Sends an append, or a snapshot if the needed entries are compacted. Without new entries or a new commit index, it
 * sends one only with `allowEmpty`. Returns whether a message was sent.
 */
export const sendAppend = (core: Core, to: number, progress: Progress, allowEmpty: boolean): boolean => {
  const { log } = core;
  if (progress.paused) return false;
  const prevIndex = progress.next - 1;
  const prevTerm = log.term(prevIndex);
  if (prevTerm === undefined) return sendSnapshot(core, to, progress);
  const blocked = progress.state === "replicate" && progress.full;
  const entries = blocked ? [] : log.slice(progress.next, log.lastIndex, core.config.maxMessageBytes);
  if (entries.length === 0 && !allowEmpty && progress.sentCommit >= log.committed) return false;
  core.send(to, { kind: "append", prevIndex, prevTerm, commit: log.committed, entries });
  progress.sent(entries.length, bytesOf(entries));
  progress.sentCommit = log.committed;
  return true;
};

const sendSnapshot = (core: Core, to: number, progress: Progress): boolean => {
  // The transfer to a member that does not answer would only fail.
  if (core.snapshot === null || !progress.recentActive) return false;
  progress.becomeSnapshot(core.snapshot.index);
  core.send(to, { kind: "snapshot", snapshot: core.snapshot });
  return true;
};

export const sendHeartbeats = (core: Core): void => {
  core.heartbeatDue = false;
  core.heartbeatElapsed = 0;
  for (const [id, progress] of core.progress) {
    if (id === core.id) continue;
    // The member may commit only entries that are known to match. Later ones may differ from the leader's.
    const commit = Math.min(progress.match, core.log.committed);
    core.send(id, { kind: "heartbeat", commit, round: core.reads.round });
  }
};

/** The last index known to be on that member's disk, also for the leader itself. */
const matchOf = (core: Core, id: number): number =>
  id === core.id ? core.log.stable : (core.progress.get(id)?.match ?? 0);

/**
 * Commits the entries that a majority has on disk. Then starts the reads that waited for the first commit of this term.
 */
export const advanceCommit = (core: Core): void => {
  const { log } = core;
  if (log.committed === log.lastIndex) return;
  const before = log.committed;
  const index = committedIndex(core.conf.voters, (id) => matchOf(core, id));
  if (!log.commitCounted(index, core.term)) return;
  core.uncommittedBytes -= bytesOf(log.slice(before + 1, log.committed, Number.POSITIVE_INFINITY));
  for (const { context, from } of core.reads.takePostponed()) addRead(core, context, from);
};

/**
 * Starts a read requested by `from`. Until the leader has committed an entry of its own term, it does not know the
 * commit index, so the read has to wait (§6.4).
 */
export const addRead = (core: Core, context: number, from: number): void => {
  if (core.log.term(core.log.committed) !== core.term) {
    core.reads.postpone(context, from);
    return;
  }
  core.reads.add(context, from, core.log.committed);
  core.heartbeatDue = true;
  confirmReads(core);
};

/** Answers the reads whose heartbeat round a majority has answered. */
export const confirmReads = (core: Core): void => {
  const { reads } = core;
  if (reads.empty) return;
  const round = committedIndex(core.conf.voters, (id) =>
    id === core.id ? reads.round : (core.progress.get(id)?.round ?? 0),
  );
  for (const { context, from, index } of reads.takeConfirmed(round)) {
    if (from === core.id) core.readStates.push({ context, index });
    else core.send(from, { kind: "read-index-response", context, index });
  }
};

export const bytesOf = (entries: readonly Entry[]): number => entries.reduce((sum, e) => sum + entryBytes(e), 0);
