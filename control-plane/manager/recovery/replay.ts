// Computes the state from the log of a stopped manager by applying all of its entries, committed or not.
//
// A follower learns that an entry is committed only with the next message from the leader. So the newest entries that
// were acknowledged to clients may still look uncommitted in its log, and must not be lost. The winner of an election
// also commits all entries of its log (Raft §5.4.2), and a recovery is like an election in which nobody else votes. As
// after any election, this may apply changes that were never acknowledged.
import { assert } from "#base/assert.ts";
import { TswarmError } from "#base/errors.ts";
import { decodeCommand } from "#control-plane/state/codec.ts";
import { createState } from "#control-plane/state/state.ts";
import type { State } from "#control-plane/state/types.ts";
import type { Disk } from "#control-plane/store/log/raft/disk.ts";
import type { MemberFiles } from "#control-plane/store/log/raft/member-files.ts";
import { readSnapshot } from "#control-plane/store/log/raft/snapshot-file.ts";
import { decodeConfChange } from "#control-plane/store/log/raft-algorithm/conf-change.ts";

export type Replayed = {
  readonly state: State;
  /** Index of the last entry. */
  readonly index: number;
  /** The highest term that this member has seen. */
  readonly term: number;
  /** The raft ids of all present and former members that this log knows. */
  readonly raftIds: ReadonlySet<number>;
};

export const replay = async (disk: Disk, files: MemberFiles): Promise<Replayed> => {
  const { restart, snapshot, raftId } = files;
  const state = createState();
  const raftIds = new Set([raftId, ...files.peers.map((p) => p.raftId)]);
  if (snapshot !== null) {
    const { index, conf } = snapshot.header.meta;
    for (const id of [...conf.voters, ...conf.learners, ...conf.removed]) raftIds.add(id);
    const chunks: Uint8Array[] = [];
    for await (const chunk of readSnapshot(disk, snapshot.file, files.keys)) chunks.push(chunk);
    state.restore(index, chunks);
  }
  let index = snapshot?.header.meta.index ?? 0;
  for (const entry of restart.entries) {
    assert(entry.index === index + 1, `entry ${entry.index} follows ${index}`);
    index = entry.index;
    if (entry.type === "conf") raftIds.add(decodeConfChange(entry.data).id);
    else if (entry.data.length > 0) state.apply(index, decodeCommand(index, entry.data));
  }
  const { term, commit } = restart.hardState ?? { term: 0, commit: 0 };
  if (index < commit)
    throw new TswarmError(
      "internal",
      `the log ends at ${index}, but ${commit} was committed: it is damaged. Restore a backup instead.`,
    );
  return { state, index, term: Math.max(term, restart.entries.at(-1)?.term ?? 0), raftIds };
};
