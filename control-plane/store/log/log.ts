// The interface of the replicated log. State, API and controllers depend only on this file. It is implemented with raft
// in control-plane/store/log/raft, with etcd in control-plane/store/log/etcd, and in memory for tests (memory-log.ts).
import type { HistogramCounts } from "#base/histogram.ts";

/** What the log delivers to the state machine: in order, and exactly once between two starts of the process. */
export type Committed =
  | { readonly kind: "entry"; readonly index: number; readonly term: number; readonly data: Uint8Array }
  /** Replaces the whole state, after a restart or when a follower was too far behind. */
  | { readonly kind: "snapshot"; readonly index: number; readonly chunks: AsyncIterable<Uint8Array> };

export type LogMember = {
  readonly raftId: number;
  readonly nodeId: string;
  readonly addr: string;
  readonly voter: boolean;
  readonly leader: boolean;
  readonly reachable: boolean;
  /** The highest index known to be on that member's disk. 0 except on the leader. */
  readonly match: number;
};

export type LogStatus = {
  readonly raftId: number;
  readonly term: number;
  readonly leaderId: number; // 0: unknown
  readonly isLeader: boolean;
  readonly commit: number;
  readonly applied: number;
  readonly members: readonly LogMember[];
};

/** The condition of this member. Unlike `LogStatus`, it is not shared by all members. */
export type LogHealth = {
  /** Why this member can't store entries, and what it needs; "" when it can. */
  readonly problem: string;
  /** How long the last 1,000 syncs of the log to this member's disk took, in ms; null before the first. */
  readonly sync: { readonly p50: number; readonly p99: number; readonly max: number } | null;
  /** The duration of all syncs since this process started, in seconds. */
  readonly syncTimes: HistogramCounts;
  /** The newest snapshot on this disk. `at`: in ms since the epoch; 0 when it is older than this process. */
  readonly snapshot: { readonly index: number; readonly bytes: number; readonly at: number } | null;
  /** The range of entries that are still in the log. */
  readonly firstIndex: number;
  readonly lastIndex: number;
  /** "removed": another member answered that this one was removed from the cluster. */
  readonly role: "leader" | "follower" | "candidate" | "learner" | "removed";
  /** Number of proposals made here whose outcome is not known yet. */
  readonly pending: number;
  /**
   * When the last message of each member arrived, by raft id, in ms since the epoch. Members not heard yet are missing.
   */
  readonly heard: ReadonlyMap<number, number>;
  /** The raft ids of all present and former members. */
  readonly raftIds: readonly number[];
};

export type StateMachine = {
  /** Applies a batch of entries in order. They count as applied when this returns. */
  apply(entries: readonly Extract<Committed, { kind: "entry" }>[]): void;
  /** Replaces the state by that of the snapshot. No entries are applied until the promise resolves. */
  restore(snapshot: Extract<Committed, { kind: "snapshot" }>): Promise<void>;
  /** Captures the state synchronously and returns it in chunks of at most 1 MiB. */
  snapshot(): Iterable<Uint8Array>;
};

export type ReplicatedLog = {
  /**
   * Proposes an entry. Resolves with its index once it is committed and applied on this member. Rejects with a
   * TswarmError: `not_leader` (nothing was proposed; has the leader's address if known), `unknown_outcome` (leadership
   * was lost after the proposal, which may still be committed), `unavailable` (stopped, disk full or too many
   * uncommitted entries).
   */
  propose(data: Uint8Array): Promise<number>;
  /**
   * Linearizable read barrier (ReadIndex, Raft dissertation §6.4). Resolves once everything that was committed before
   * the call is applied on this member. Works on any member. Rejects with `unavailable` when no leader can confirm it.
   */
  readBarrier(): Promise<void>;
  status(): LogStatus;
  health(): LogHealth;
  /**
   * Calls `listener` immediately and after every change of leader, term or members. Returns a function that
   * unsubscribes it.
   */
  onStatus(listener: (status: LogStatus) => void): () => void;
  /**
   * Adds a member as learner, or updates the address of a known one. Resolves with its raft id once the change is
   * committed. The leader promotes it to voter when it has caught up. Leader only.
   */
  addMember(nodeId: string, addr: string): Promise<number>;
  /** Removes a member. Throws `conflict` when the remaining voters would have no reachable majority. Leader only. */
  removeMember(raftId: number): Promise<void>;
  /**
   * Transfers leadership to the given voter, or to the one with the longest log. Resolves when there is a new leader.
   */
  transferLeadership(toRaftId?: number): Promise<void>;
  /** Transfers leadership if this member is the leader, then closes the log. */
  stop(): Promise<void>;
};
