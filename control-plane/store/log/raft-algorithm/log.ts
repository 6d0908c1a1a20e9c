// The log in memory since the last compaction, and the indexes that track its entries:
//
//   committed   last entry known to be committed
//   submitted   last entry passed to the host for writing
//   stable      last entry known to be on this member's disk
//   applying    last entry passed to the host for applying
//   applied     last entry that the host has applied
//
// An entry may be overwritten while its write is in progress, even by another one with the same index and term as
// before (the ABA problem). So each write has a claim, which says up to which index it makes the log stable.
// Overwriting entries lowers the pending claims. When a write completes late, it never counts for entries that it did
// not write.
import { assert } from "#base/assert.ts";
import type { Entry, HardState, Restart, SnapshotMeta } from "#control-plane/store/log/raft-algorithm/types.ts";

/** The size of an entry for limits: its data plus an estimate for the rest. */
export const entryBytes = (entry: Entry): number => entry.data.length + 24;

export class RaftLog {
  /** Index and term of the last entry that was compacted away. */
  #offset: number;
  #offsetTerm: number;
  #entries: Entry[];
  #claims: { token: number; index: number }[] = [];
  #submitted: number;
  /** A received snapshot that the next Ready will contain. */
  #pendingSnapshot: SnapshotMeta | null = null;
  committed: number;
  applying: number;
  applied: number;
  stable: number;

  constructor({ snapshot, entries, hardState }: Restart) {
    this.#offset = snapshot?.index ?? 0;
    this.#offsetTerm = snapshot?.term ?? 0;
    this.#entries = [...entries];
    entries.forEach((e, i) => {
      assert(e.index === this.#offset + 1 + i, `entry ${e.index} out of order after ${this.#offset}`);
    });
    this.stable = this.#submitted = this.lastIndex;
    this.applying = this.applied = this.#offset;
    this.committed = Math.min(Math.max(this.#offset, commitOf(hardState)), this.lastIndex);
  }

  get firstIndex(): number {
    return this.#offset + 1;
  }

  get lastIndex(): number {
    return this.#offset + this.#entries.length;
  }

  get lastTerm(): number {
    return this.#entries.at(-1)?.term ?? this.#offsetTerm;
  }

  /** The term of the entry at `index`; undefined if it was compacted away or does not exist yet. */
  term(index: number): number | undefined {
    if (index === this.#offset) return this.#offsetTerm;
    return this.#entries[index - this.#offset - 1]?.term;
  }

  at(index: number): Entry | undefined {
    return this.#entries[index - this.#offset - 1];
  }

  /** Returns the entries from `from` to `to` inclusive, limited to `maxBytes` but at least one. */
  slice(from: number, to: number, maxBytes: number): Entry[] {
    const start = from - this.#offset - 1;
    const end = Math.min(to, this.lastIndex) - this.#offset;
    let bytes = 0;
    let stop = start;
    while (stop < end) {
      bytes += entryBytes(this.#entries[stop]!);
      if (bytes > maxBytes && stop > start) break;
      stop++;
    }
    return this.#entries.slice(start, stop);
  }

  /** Appends new entries of this member as leader. */
  append(entries: readonly Entry[]): void {
    for (const entry of entries) {
      assert(entry.index === this.lastIndex + 1, `append of ${entry.index} after ${this.lastIndex}`);
      this.#entries.push(entry);
    }
  }

  /**
   * Appends the entries of a leader that follow the entry (prevIndex, prevTerm). Returns the last index that matches
   * the leader's log, or undefined if the previous entry does not match. Existing entries are removed only on a
   * conflict: a delayed message with fewer entries must not truncate the log.
   */
  acceptAppend(prevIndex: number, prevTerm: number, entries: readonly Entry[]): number | undefined {
    if (this.term(prevIndex) !== prevTerm) return undefined;
    const firstNew = entries.findIndex((e) => this.term(e.index) !== e.term);
    const conflict = firstNew < 0 ? undefined : entries[firstNew];
    if (conflict !== undefined) {
      assert(conflict.index > this.committed, `entry ${conflict.index} conflicts with a committed one`);
      if (conflict.index <= this.lastIndex) this.#truncateFrom(conflict.index);
      this.append(entries.slice(firstNew));
    }
    return prevIndex + entries.length;
  }

  #truncateFrom(index: number): void {
    this.#entries.length = index - this.#offset - 1;
    this.stable = Math.min(this.stable, index - 1);
    this.#submitted = Math.min(this.#submitted, index - 1);
    for (const claim of this.#claims) claim.index = Math.min(claim.index, index - 1);
  }

  /**
   * Returns the largest index up to `index` whose term is at most `term` or unknown, and its term (0: unknown). Used
   * after a rejected append to skip whole terms.
   */
  findConflictByTerm(index: number, term: number): { index: number; term: number } {
    let at = index;
    for (; at > 0; at--) {
      const own = this.term(at);
      if (own === undefined) return { index: at, term: 0 };
      if (own <= term) return { index: at, term: own };
    }
    return { index: 0, term: 0 };
  }

  /**
   * Whether a log with this last entry is at least as up to date as this one: compares the terms, then the length
   * (§3.6.1).
   */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.lastIndex);
  }

  /**
   * Commits up to `index`, which a majority has. Only an entry of the leader's present `term` can be committed this way
   * (§3.6.2). Returns whether the commit index advanced.
   */
  commitCounted(index: number, term: number): boolean {
    if (index <= this.committed || this.term(index) !== term) return false;
    this.committed = index;
    return true;
  }

  /** Advances the commit index to what the leader says is committed. */
  commitTo(index: number): void {
    if (index <= this.committed) return;
    assert(index <= this.lastIndex, `commit ${index} is beyond the last entry ${this.lastIndex}`);
    this.committed = index;
  }

  appliedTo(index: number): void {
    assert(index <= this.applying, `applied ${index} was never handed out (${this.applying})`);
    this.applied = Math.max(this.applied, index);
  }

  /** Replaces the whole log by a received snapshot, including entries after it. */
  restore(snapshot: SnapshotMeta): void {
    this.#offset = snapshot.index;
    this.#offsetTerm = snapshot.term;
    this.#entries = [];
    this.committed = this.applying = this.#submitted = snapshot.index;
    // Nothing counts as stable until the snapshot itself is on disk.
    this.stable = Math.min(this.stable, snapshot.index - 1);
    for (const claim of this.#claims) claim.index = 0;
    this.#pendingSnapshot = snapshot;
  }

  /** Returns the first index of the longest run of entries that ends at `last` and has at most `maxBytes`. */
  startOfTail(last: number, maxBytes: number): number {
    let start = last + 1;
    for (let bytes = 0; start > this.firstIndex; start--) {
      bytes += entryBytes(this.at(start - 1)!);
      if (bytes > maxBytes) break;
    }
    return start;
  }

  /** Removes the entries up to `index`, which must be applied. */
  compact(index: number): void {
    // Also when a snapshot of the leader was received and is not applied yet.
    if (index <= this.#offset) return;
    assert(index <= this.applied, `compaction to ${index} beyond the applied ${this.applied}`);
    this.#offsetTerm = this.term(index)!;
    this.#entries.splice(0, index - this.#offset);
    this.#offset = index;
  }

  get hasUnsubmitted(): boolean {
    return this.#submitted < this.lastIndex || this.#pendingSnapshot !== null;
  }

  /** Returns what has to be written next. `stabilized(token)` reports that it is on disk. */
  takeUnstable(token: number): { entries: Entry[]; snapshot: SnapshotMeta | null } {
    const snapshot = this.#pendingSnapshot;
    const entries = this.#entries.slice(this.#submitted - this.#offset);
    this.#pendingSnapshot = null;
    this.#submitted = this.lastIndex;
    if (snapshot !== null || entries.length > 0) this.#claims.push({ token, index: this.lastIndex });
    return { entries, snapshot };
  }

  stabilized(token: number): void {
    while (this.#claims.length > 0 && this.#claims[0]!.token <= token) {
      this.stable = Math.max(this.stable, this.#claims.shift()!.index);
    }
  }

  get hasCommitted(): boolean {
    return Math.min(this.committed, this.stable) > this.applying;
  }

  /** Returns the next entries to apply: committed and on this member's disk. */
  takeCommitted(maxBytes: number): Entry[] {
    const to = Math.min(this.committed, this.stable);
    if (to <= this.applying) return [];
    const entries = this.slice(this.applying + 1, to, maxBytes);
    this.applying += entries.length;
    return entries;
  }

  /** Whether a membership change is committed but not applied on this member. */
  get hasUnappliedConf(): boolean {
    for (let i = Math.max(this.applied, this.#offset) + 1; i <= this.committed; i++) {
      if (this.at(i)?.type === "conf") return true;
    }
    return false;
  }
}

const commitOf = (hardState: HardState | null): number => hardState?.commit ?? 0;
