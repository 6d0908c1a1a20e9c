// The state of a member, shared by all roles. The behaviour is in follower.ts, candidate.ts, leader.ts and
// replicate.ts. The public interface is in node.ts.
import type { Random } from "#base/random.ts";
import { emptyConf } from "#control-plane/store/log/raft-algorithm/conf-change.ts";
import { RaftLog } from "#control-plane/store/log/raft-algorithm/log.ts";
import { type InflightLimits, Progress } from "#control-plane/store/log/raft-algorithm/progress.ts";
import { ReadQueue } from "#control-plane/store/log/raft-algorithm/read-index.ts";
import { Silences } from "#control-plane/store/log/raft-algorithm/silences.ts";
import type {
  ConfState,
  Message,
  MessageBody,
  ReadState,
  Restart,
  Role,
  SnapshotMeta,
} from "#control-plane/store/log/raft-algorithm/types.ts";

export type RaftConfig = {
  /** A positive id that no other member of this cluster ever had. */
  readonly id: number;
  /** A follower starts an election after a random time in [electionTicks, 2·electionTicks) without a leader. */
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  /** While there is a leader, the timeout is at least this many times the longest recent silence. Default: 0. */
  readonly silenceFactor?: number;
  /** Limit for the entries in one append message. A single larger entry is still sent. */
  readonly maxMessageBytes: number;
  /** Limits for unanswered appends to each member. */
  readonly inflight: InflightLimits;
  /** The leader refuses proposals beyond this many bytes of uncommitted entries. */
  readonly maxUncommittedBytes: number;
  /** Limit for the committed entries in one Ready. */
  readonly maxCommittedBytes: number;
  readonly random: Random;
  readonly restart: Restart;
};

/**
 * When leaders replace each other quickly, the members are too busy to answer in time, and every election adds to their
 * load. So each further leader adds an election timeout to the wait for a silent leader, up to 3 in all. One is taken
 * off after every 20 election timeouts without a new leader. Crashed leaders are still replaced at once, because their
 * connections break (`leaderLost`).
 */
const MAX_LEADER_TIMEOUTS = 3;
/** The limit of the wait for any reason, in election timeouts. */
const MAX_TIMEOUTS = 8;
const STABLE_ELECTION_TIMEOUTS = 20;

/**
 * Messages that are sent only after the sync: they confirm a vote, a term or entries that may not be on disk yet. All
 * others can be sent immediately.
 */
const AFTER_SYNC: ReadonlySet<Message["kind"]> = new Set([
  "append-response",
  "vote",
  "vote-response",
  "pre-vote-response",
]);

export class Core {
  readonly config: RaftConfig;
  readonly id: number;
  readonly log: RaftLog;
  term: number;
  vote: number;
  leader = 0;
  role: Role = "follower";
  conf: ConfState;
  /** The newest snapshot that can be sent to members that are far behind. */
  snapshot: SnapshotMeta | null;

  /** The connection to the leader broke and no message came from it since. Its process has probably ended. */
  leaderLost = false;
  electionElapsed = 0;
  heartbeatElapsed = 0;
  electionTimeout = 0;
  /** The lower end of the range from which `electionTimeout` was drawn. */
  drawnFrom = 0;

  /** The number of leaders that followed each other quickly. */
  recentLeaders = 0;
  lastTermWithLeader = 0;
  ticksUntilCalmer = 0;
  readonly silences: Silences;
  /** The host's lower limit for `leaderTimeout`. */
  minLeaderTimeout = 0;

  votes = new Map<number, boolean>();
  /** The token whose sync makes this candidate's vote for itself durable. */
  selfVoteToken = 0;
  /** The number of elections that this member has begun since it last knew a leader. */
  campaigns = 0;

  // Leader only.
  progress = new Map<number, Progress>();
  reads = new ReadQueue();
  transferee = 0;
  /** No membership change may be proposed until this index is applied. */
  pendingConfIndex = 0;
  uncommittedBytes = 0;
  heartbeatDue = false;

  nextToken = 1;
  /** The token of the last Ready that must be synced; 0 once it is on disk. */
  syncingToken = 0;
  messages: Message[] = [];
  afterSync: Message[] = [];
  readStates: ReadState[] = [];

  constructor(config: RaftConfig) {
    const { restart } = config;
    this.config = config;
    this.id = config.id;
    this.log = new RaftLog(restart);
    this.term = restart.hardState?.term ?? 0;
    this.vote = restart.hardState?.vote ?? 0;
    this.conf = restart.snapshot?.conf ?? emptyConf;
    this.snapshot = restart.snapshot;
    this.silences = new Silences(config.electionTicks, config.electionTicks * MAX_TIMEOUTS);
    this.restartElectionTimer();
  }

  restartElectionTimer(): void {
    const ticks = this.leader === 0 ? this.config.electionTicks : this.leaderTimeout;
    this.electionElapsed = 0;
    this.drawnFrom = ticks;
    this.electionTimeout = ticks + this.config.random.int(ticks);
  }

  /** The election timeout in ticks while there is a leader. */
  get leaderTimeout(): number {
    const { electionTicks, silenceFactor = 0 } = this.config;
    const afterElections = electionTicks * Math.min(Math.max(this.recentLeaders, 1), MAX_LEADER_TIMEOUTS);
    const needed = Math.max(afterElections, silenceFactor * this.silences.longest, this.minLeaderTimeout);
    return Math.min(needed, electionTicks * MAX_TIMEOUTS);
  }

  /** Must be called when the leader of this term is known. */
  countLeader(): void {
    this.campaigns = 0;
    if (this.lastTermWithLeader === this.term) return;
    this.lastTermWithLeader = this.term;
    this.silences.restart();
    this.recentLeaders++;
    this.ticksUntilCalmer = STABLE_ELECTION_TIMEOUTS * this.config.electionTicks;
  }

  /** Must be called on each tick. */
  calmDown(): void {
    if (this.recentLeaders === 0 || --this.ticksUntilCalmer > 0) return;
    this.recentLeaders--;
    this.ticksUntilCalmer = STABLE_ELECTION_TIMEOUTS * this.config.electionTicks;
    this.electionTimeout = Math.min(this.electionTimeout, 2 * this.leaderTimeout);
  }

  /** Enters `term` and clears the state of the previous role. */
  resetRole(term: number): void {
    if (term !== this.term) {
      this.term = term;
      this.vote = 0;
    }
    this.leader = 0;
    this.leaderLost = false;
    this.heartbeatElapsed = 0;
    this.votes = new Map();
    this.progress = new Map();
    this.reads = new ReadQueue();
    this.transferee = 0;
    this.pendingConfIndex = 0;
    this.uncommittedBytes = 0;
    this.heartbeatDue = false;
  }

  /**
   * Queues a message for the next Ready. Only pre-votes pass a `term`, because they refer to one that is not entered
   * yet.
   */
  send(to: number, body: MessageBody, term = this.term): void {
    const queue = AFTER_SYNC.has(body.kind) ? this.afterSync : this.messages;
    queue.push({ from: this.id, to, term, ...body });
  }

  newProgress(next: number, learner: boolean, recentActive: boolean): Progress {
    return new Progress(next, learner, recentActive, this.config.inflight);
  }

  /**
   * Whether this member is the leader or has heard from it within the election timeout. Such a member ignores vote
   * requests, so that a disconnected member can't depose a working leader (§4.2.3).
   */
  get inLease(): boolean {
    return this.leader !== 0 && !this.leaderLost && this.electionElapsed < this.leaderTimeout;
  }

  /**
   * Whether it may campaign: it is a voter, its snapshot is on disk and all committed membership changes are applied.
   */
  get promotable(): boolean {
    const { log } = this;
    return this.conf.voters.includes(this.id) && log.stable >= log.firstIndex - 1 && !log.hasUnappliedConf;
  }
}

/** Makes this member a follower in `term`. `leader`: its id; 0 if it is not known yet. */
export const becomeFollower = (core: Core, term: number, leader: number): void => {
  const wasFollower = core.role === "follower";
  core.resetRole(term);
  core.role = "follower";
  core.leader = leader;
  if (leader !== 0) core.countLeader();
  // A follower that only learns of a higher term keeps its election timer. Only a leader or a granted vote restarts it
  // (§3.4).
  if (leader !== 0 || !wasFollower) core.restartElectionTimer();
};
