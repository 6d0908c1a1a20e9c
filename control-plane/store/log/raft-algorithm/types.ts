// The types of the raft core. The core does no I/O: it takes messages and ticks, and returns what the host has to do
// (`Ready`). Section numbers (§) refer to Ongaro's dissertation, "Consensus: Bridging Theory and Practice".

export type EntryType = "normal" | "conf";
/**
 * The `data` of a "conf" entry is an encoded `ConfChange` (conf-change.ts). Each leader begins its term with an empty
 * "normal" entry.
 */
export type Entry = {
  readonly term: number;
  readonly index: number;
  readonly type: EntryType;
  readonly data: Uint8Array;
};

/**
 * The state that must survive a crash, besides the entries. `vote`: 0 if none was given. `commit` may be outdated after
 * a crash: it only speeds up a restart.
 */
export type HardState = { readonly term: number; readonly vote: number; readonly commit: number };

/** The ids of the members, in sorted lists. `removed` ids are never reused, and their messages are ignored. */
export type ConfState = {
  readonly voters: readonly number[];
  readonly learners: readonly number[];
  readonly removed: readonly number[];
};
export type SnapshotMeta = { readonly index: number; readonly term: number; readonly conf: ConfState };

export type ConfChangeKind = "add-voter" | "add-learner" | "remove" | "update";
/** A change of one member. `context` is data of the host, such as the address. "update" changes only the context. */
export type ConfChange = { readonly kind: ConfChangeKind; readonly id: number; readonly context: Uint8Array };

type Envelope = { readonly from: number; readonly to: number; readonly term: number };
type Body =
  | {
      readonly kind: "append";
      readonly prevIndex: number;
      readonly prevTerm: number;
      readonly commit: number;
      readonly entries: readonly Entry[];
    }
  /**
   * Accepted: `index` is the last entry that matches. Rejected: `index` is the prevIndex of the append, and the hint is
   * the last entry at which the logs may match.
   */
  | {
      readonly kind: "append-response";
      readonly index: number;
      readonly reject: boolean;
      readonly hintIndex: number;
      readonly hintTerm: number;
    }
  | { readonly kind: "heartbeat"; readonly commit: number; readonly round: number }
  | { readonly kind: "heartbeat-response"; readonly round: number }
  /** `transfer`: the leader asked for this election, so members vote although they still hear it. */
  | {
      readonly kind: "vote" | "pre-vote";
      readonly lastIndex: number;
      readonly lastTerm: number;
      readonly transfer: boolean;
    }
  | { readonly kind: "vote-response" | "pre-vote-response"; readonly reject: boolean }
  /** The host transfers the state itself, and passes this message to the receiving core when all of it has arrived. */
  | { readonly kind: "snapshot"; readonly snapshot: SnapshotMeta }
  | { readonly kind: "timeout-now" }
  | { readonly kind: "read-index"; readonly context: number }
  | { readonly kind: "read-index-response"; readonly context: number; readonly index: number }
  | { readonly kind: "transfer-leader"; readonly target: number };
export type MessageBody = Body;
export type Message = Envelope & Body;
export type MessageOf<K extends Message["kind"]> = Extract<Message, { readonly kind: K }>;

export type ProposeRefusal =
  | "not_leader"
  /** Too many uncommitted bytes: try again later. */
  | "dropped"
  /** Leadership is being transferred. */
  | "transferring"
  /** A membership change is in progress, or the leader has not applied an entry of its own term yet. */
  | "conf_pending";
export type ProposeResult =
  | { readonly ok: true; readonly index: number; readonly term: number }
  | { readonly ok: false; readonly reason: ProposeRefusal };

export type ReadState = { readonly context: number; readonly index: number };

/** The work that the host has to do. It must write the snapshot first, then the entries, then the hard state. */
export type Ready = {
  /** Increases by one with each Ready. Pass it to `stabilized` when this Ready is on disk. */
  readonly token: number;
  /** null if it has not changed since the last Ready. */
  readonly hardState: HardState | null;
  readonly entries: readonly Entry[];
  /** A received snapshot replaces the log and the state. It comes before `entries` and `committed`. */
  readonly snapshot: SnapshotMeta | null;
  /** Can be sent immediately, before this Ready is on disk (§10.2.1). */
  readonly messages: readonly Message[];
  /** Must be sent only after this Ready is on disk, because they confirm data of this or an earlier Ready. */
  readonly afterSync: readonly Message[];
  /** Entries to apply in order. They are already on this member's disk. */
  readonly committed: readonly Entry[];
  readonly readStates: readonly ReadState[];
  /** False if there is nothing to write or only the commit index changed. */
  readonly mustSync: boolean;
};

export type Role = "follower" | "pre-candidate" | "candidate" | "leader";
export type ProgressState = "probe" | "replicate" | "snapshot";
export type MemberStatus = {
  readonly id: number;
  readonly learner: boolean;
  readonly match: number;
  readonly next: number;
  readonly state: ProgressState;
  readonly recentActive: boolean;
};
export type Status = {
  readonly id: number;
  readonly role: Role;
  readonly term: number;
  readonly vote: number;
  readonly leader: number; // 0: unknown
  readonly commit: number;
  readonly applied: number;
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly conf: ConfState;
  readonly transferee: number; // 0: none
  /** Empty except on the leader. */
  readonly progress: readonly MemberStatus[];
};

export type Summary = Pick<Status, "role" | "term" | "leader" | "conf">;

/** The state on a member's disk at start. All of it is empty for a new member. */
export type Restart = {
  readonly hardState: HardState | null;
  readonly snapshot: SnapshotMeta | null;
  /** Contiguous entries that begin right after the snapshot, or at index 1. */
  readonly entries: readonly Entry[];
};
