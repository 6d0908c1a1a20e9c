// Drives one raft core: feeds it ticks, messages and proposals, and carries out each Ready that it returns (disk
// writes, sending, applying entries, snapshots).
//
// The core is used only synchronously within one turn of the event loop, so its term and role can't change between a
// check and the action based on it. All proposals and messages of a turn are sent and written in one batch. Messages
// are sent before the disk sync starts, so heartbeats never wait for the disk.
import path from "node:path";
import { assert } from "#base/assert.ts";
import { backoffMs } from "#base/backoff.ts";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { Random } from "#base/random.ts";
import { MAX_PROPOSAL_BYTES, tooLarge } from "#control-plane/store/log/limits.ts";
import type { Committed, LogHealth, StateMachine } from "#control-plane/store/log/log.ts";
import { type Disk, isDiskFull } from "#control-plane/store/log/raft/disk.ts";
import { copyEntryBytes } from "#control-plane/store/log/raft/entry-memory.ts";
import type { MemberFiles } from "#control-plane/store/log/raft/member-files.ts";
import { dropUnneededKeys } from "#control-plane/store/log/raft/needed-keys.ts";
import { decodePeer, decodePeers, encodePeers, type Peer } from "#control-plane/store/log/raft/peers.ts";
import { PendingSyncs } from "#control-plane/store/log/raft/pending-syncs.ts";
import type { SnapshotId } from "#control-plane/store/log/raft/snapshot-incoming.ts";
import { type Received, Snapshots } from "#control-plane/store/log/raft/snapshots.ts";
import { SyncTimes } from "#control-plane/store/log/raft/sync-times.ts";
import type { RaftTransport, SnapshotPieces, SnapshotReceipt } from "#control-plane/store/log/raft/transport.ts";
import { ProposalWaiters, ReadBarriers, type Waiter } from "#control-plane/store/log/raft/waiting.ts";
import { entryRecords } from "#control-plane/store/log/raft/wal.ts";
import type { WalRecord } from "#control-plane/store/log/raft/wal-record.ts";
import { decodeConfChange } from "#control-plane/store/log/raft-algorithm/conf-change.ts";
import { createRaftNode, type RaftNode } from "#control-plane/store/log/raft-algorithm/node.ts";
import type { ConfChange, Entry, Message, Ready, SnapshotMeta } from "#control-plane/store/log/raft-algorithm/types.ts";

export type LoopOptions = {
  readonly files: MemberFiles;
  readonly disk: Disk;
  readonly stateMachine: StateMachine;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly tickMs: number;
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  /** Entries between two snapshots. */
  readonly snapshotEvery: number;
  /** Entries kept in memory before the newest snapshot, so that slightly slow members don't need the snapshot. */
  readonly keepEntries: number;
  readonly segmentBytes: number;
  readonly onFatal: (error: unknown) => void;
  /** Called after every turn. */
  readonly afterTurn: () => void;
  readonly onTick: () => void;
};

type QueuedProposal = { readonly data: Uint8Array } & Waiter<number>;

const MIB = 1 << 20;
/** Ticks between attempts to write to a full disk. */
const FULL_DISK_RETRY_TICKS = 20;
/**
 * A snapshot is also taken after this many bytes of entries. This limits the memory that the log uses and the time that
 * its replay takes at start.
 */
const SNAPSHOT_BYTES = 64 * MIB;
/** A disk hangs if a sync is pending for this many election timeouts. */
const HANGING_ELECTIONS = 4;
/** Limit for the entries that are kept before a snapshot. */
const KEEP_BYTES = 16 * MIB;
/** Delay before the next attempt after a snapshot failed because the disk was full. */
const SNAPSHOT_RETRY_MS = 10_000;
/** Delay before a snapshot is sent again after a failed transfer. It doubles with each failure, up to `last`. */
const RESEND_BACKOFF = { firstMs: 500, longestMs: 4000 };
/** Approximate limits for the entries applied in one turn, so that heartbeats are sent on time. */
const TURN_BYTES = MIB / 4;
const TURN_ENTRIES = 2000;
const UNCONFIRMED =
  "the leader changed before the change was confirmed, so it may or may not have been applied: check before you retry";

export class RaftLoop {
  readonly node: RaftNode;
  readonly peers = new Map<number, Peer>();
  /** Incremented whenever `peers` changes. */
  peersVersion = 0;
  /** Members to which the last messages could not be sent. */
  readonly unreachable = new Set<number>();
  #syncTimes = new SyncTimes();
  #pendingSyncs = new PendingSyncs();
  #isDiskHanging = false;
  #wasLeader = false;
  /** When the newest snapshot was written or received, in ms since the epoch; 0: before this process started. */
  #snapshotAt = 0;
  /** Index up to which the state machine has applied the log. */
  applied: number;
  /** Why the log has stopped; null while it runs. */
  stopped: TswarmError | null = null;
  #options: LoopOptions;
  #transport: RaftTransport | null = null;
  #proposals: QueuedProposal[] = [];
  #waiters = new ProposalWaiters();
  #barriers: ReadBarriers;
  #scheduled = false;
  #ticks = 0;
  #cancelTick: () => void = () => {};
  /** Readies whose records are not known to be on disk yet, in order. */
  #unsynced: Ready[] = [];
  /** Committed entries that are not applied yet. */
  #toApply: Entry[] = [];
  /** The commit index that is known to be on disk. */
  #durableCommit: number;
  #persistingCommit = false;
  /** By member: a message that is sent with the next tick, unless a newer one replaces it earlier. */
  #deferred = new Map<number, Message>();
  #restoring = false;
  /** A received snapshot that was passed to the core, until the core accepts it. */
  #received: Received | null = null;
  #snapshots: Snapshots;
  #snapshotting = false;
  #bytesSinceSnapshot = 0;
  #failedSends = new Map<number, number>();
  #nextSnapshotAt = 0;

  constructor(options: LoopOptions) {
    this.#options = options;
    const { files, random } = options;
    this.node = createRaftNode({
      id: files.raftId,
      electionTicks: options.electionTicks,
      heartbeatTicks: options.heartbeatTicks,
      silenceFactor: 4,
      maxMessageBytes: MIB / 2,
      inflight: { messages: 128, bytes: 8 * MIB },
      maxUncommittedBytes: 64 * MIB,
      maxCommittedBytes: TURN_BYTES,
      random,
      restart: files.restart,
    });
    for (const peer of files.peers) this.peers.set(peer.raftId, peer);
    this.#barriers = new ReadBarriers(random.int(2 ** 48));
    this.#snapshots = new Snapshots(options.disk, files);
    this.applied = this.#snapshots.index;
    this.#durableCommit = files.restart.hardState?.commit ?? 0;
  }

  /** Restores the newest snapshot, then starts the ticks. */
  async start(transport: RaftTransport): Promise<void> {
    this.#transport = transport;
    this.#updatePeers();
    await this.#restore();
    this.#armTick();
    this.#turn();
  }

  #armTick(): void {
    const { clock, tickMs, heartbeatTicks } = this.#options;
    const lateAt = clock.monotonic() + heartbeatTicks * tickMs;
    this.#cancelTick = clock.after(tickMs, () => {
      this.#armTick();
      this.#guarded(() => this.#tick(clock.monotonic() > lateAt));
    });
  }

  #tick(isLate: boolean): void {
    // One tick, however late it is: after this process was paused, the pause must not count as silence of the leader.
    this.node.tick(isLate);
    const { electionTicks } = this.#options;
    for (const context of this.#barriers.tick(Math.ceil(electionTicks / 2), electionTicks * 10)) {
      this.node.readIndex(context);
    }
    if (this.#ticks++ % FULL_DISK_RETRY_TICKS === 0 && this.#options.files.wal.full)
      this.#options.files.wal.retryFull();
    this.#watchDisk();
    this.#options.onTick();
    this.#turn();
    for (const [to, message] of this.#deferred) this.#transport!.send(to, [message]);
    this.#deferred.clear();
    this.#askWhetherRemoved();
  }

  #watchDisk(): void {
    const { electionTicks, tickMs, logger } = this.#options;
    this.#pendingSyncs.tick(() => this.node.status().commit);
    const { age } = this.#pendingSyncs;
    const isHanging = age >= HANGING_ELECTIONS * electionTicks;
    if (isHanging === this.#isDiskHanging) return;
    this.#isDiskHanging = isHanging;
    if (isHanging) logger.warn("disk does not finish a sync of the log", { pendingMs: age * tickMs });
    else logger.info("disk responds again");
  }

  /** Whether this member's disk hangs, while a majority of the members writes much faster. */
  get isDiskLagging(): boolean {
    return this.#isDiskHanging && this.#pendingSyncs.isLagging;
  }

  /** What is wrong with this member's disk, and what to do; "" if nothing is. */
  get diskProblem(): string {
    if (this.problem !== "") return `${this.problem}. Free some space there`;
    if (!this.#isDiskHanging) return "";
    const dir = path.dirname(this.#options.files.snapDir);
    return `its disk hangs: a sync of the log in ${dir} does not finish. Check that disk and the kernel's log`;
  }

  /**
   * A member that applied its own removal sends no messages, so it would not learn when the others have applied it too.
   * It must not leave earlier: the leader may forget the commit in a crash and need this member's vote.
   */
  #askWhetherRemoved(): void {
    const { raftId } = this.#options.files;
    if (!this.node.summary().conf.removed.includes(raftId)) return;
    for (const id of this.peers.keys()) this.#transport!.send(id, []);
  }

  /** Why this member would refuse proposals even as leader; "" when it accepts them. */
  get problem(): string {
    const { wal, raftId, snapDir } = this.#options.files;
    if (!wal.full) return "";
    const needed = Math.ceil(this.#options.segmentBytes / MIB);
    const manager = this.peers.get(raftId)?.nodeId ?? raftId;
    return `the disk of manager ${manager} is full: ${needed} MiB are needed for the log in ${path.dirname(snapDir)}`;
  }

  /** Runs `work`. An exception means a broken invariant, so it stops the log. */
  #guarded(work: () => void): void {
    if (this.stopped !== null) return;
    try {
      work();
    } catch (error) {
      this.fatal(error);
    }
  }

  /** Runs a turn after all events that are already waiting, so that their input is handled together. */
  schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    setImmediate(() => this.#turn());
  }

  /** Resolves with the index when the entry is applied here. See `ReplicatedLog.propose` for the errors. */
  propose(data: Uint8Array): Promise<number> {
    assert(data.length > 0, "an entry must have data");
    if (data.length > MAX_PROPOSAL_BYTES) return Promise.reject(tooLarge(data));
    return new Promise((resolve, reject) => {
      if (this.stopped !== null) return reject(this.stopped);
      this.#proposals.push({ data: copyEntryBytes(data), resolve, reject });
      this.schedule();
    });
  }

  /**
   * Passes the change to the core immediately, because the caller derived it from the present members. The promise
   * resolves like that of `propose`.
   */
  proposeConfChange(change: ConfChange): Promise<number> | "conf_pending" {
    if (this.stopped !== null) return Promise.reject(this.stopped);
    const { problem } = this;
    if (problem !== "") return Promise.reject(new TswarmError("unavailable", problem));
    const result = this.node.proposeConfChange(change);
    if (!result.ok && result.reason === "conf_pending") return result.reason;
    this.schedule();
    return new Promise((resolve, reject) => {
      if (result.ok) this.#waiters.add(result.index, result.term, { resolve, reject });
      else reject(this.refusal(result.reason));
    });
  }

  refusal(reason: "not_leader" | "dropped" | "transferring" | "conf_pending"): TswarmError {
    if (reason === "not_leader") return this.notLeader();
    const text = {
      dropped: "too many uncommitted changes are in flight",
      transferring: "leadership is being transferred",
      conf_pending: "another change of managers is in progress",
    }[reason];
    // Clients wait for the next leader after `not_leader`.
    return new TswarmError(reason === "transferring" ? "not_leader" : "unavailable", text);
  }

  notLeader(): TswarmError {
    const { leader } = this.node.status();
    const leaderAddr = this.peers.get(leader)?.addr;
    const where = leader === 0 ? "no leader is known" : `the leader is ${leaderAddr ?? leader}`;
    return new TswarmError("not_leader", `this manager is not the leader; ${where}`, leaderAddr ? { leaderAddr } : {});
  }

  health(): Omit<LogHealth, "role" | "heard" | "raftIds"> {
    const { firstIndex, lastIndex } = this.node.status();
    const current = this.#snapshots.current;
    const snapshot =
      current === null ? null : { index: current.meta.index, bytes: current.bytes, at: this.#snapshotAt };
    const pending = this.#proposals.length + this.#waiters.size;
    const { summary: sync, histogram: syncTimes } = this.#syncTimes;
    return { problem: this.diskProblem, sync, syncTimes, snapshot, firstIndex, lastIndex, pending };
  }

  readBarrier(): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.stopped !== null) return reject(this.stopped);
      this.#barriers.add({ resolve, reject });
      this.schedule();
    });
  }

  receive(messages: readonly Message[]): void {
    this.#guarded(() => {
      for (const m of messages) {
        this.unreachable.delete(m.from);
        this.node.step(m);
      }
      this.schedule();
    });
  }

  reportUnreachable(id: number): void {
    if (this.stopped !== null) return;
    this.unreachable.add(id);
    this.node.reportUnreachable(id);
  }

  introduce(peer: Peer): void {
    if (this.stopped !== null || this.peers.has(peer.raftId)) return;
    this.peers.set(peer.raftId, peer);
    this.#updatePeers();
  }

  peerConnected(id: number): void {
    if (this.stopped === null) this.#transport?.peerConnected(id);
  }

  peerLost(id: number): void {
    if (this.stopped !== null) return;
    this.node.peerLost(id);
    this.schedule();
  }

  /** Passes all waiting input to the core, then processes what the core returns. */
  #turn(): void {
    this.#scheduled = false;
    this.#guarded(() => {
      this.#proposeQueued();
      const context = this.#barriers.startRound();
      if (context !== undefined) this.node.readIndex(context);
      let applied = 0;
      for (let ready = this.node.ready(); ready !== null; ready = this.node.ready()) {
        this.#process(ready);
        applied += ready.committed.length;
        if (applied < TURN_ENTRIES) continue;
        this.schedule();
        break;
      }
      this.#rejectLostProposals();
      this.#options.afterTurn();
    });
  }

  #proposeQueued(): void {
    const proposals = this.#proposals;
    if (proposals.length === 0) return;
    this.#proposals = [];
    const { problem } = this;
    if (problem !== "" && this.node.summary().role === "leader") {
      for (const { reject } of proposals) reject(new TswarmError("unavailable", problem));
      return;
    }
    for (const { data, resolve, reject } of proposals) {
      const result = this.node.propose(data);
      if (result.ok) this.#waiters.add(result.index, result.term, { resolve, reject });
      else reject(this.refusal(result.reason));
    }
  }

  #rejectLostProposals(): void {
    const { role, term } = this.node.summary();
    this.#waiters.rejectOtherTerms(role === "leader" ? term : undefined, UNCONFIRMED);
    // These reads would wait for this disk, although the next leader can answer them.
    if (this.#wasLeader && role !== "leader" && this.#isDiskHanging) this.#barriers.rejectAll(this.notLeader());
    this.#wasLeader = role === "leader";
  }

  /**
   * Carries out one Ready in the order that raft requires: answers and votes (`afterSync`) are sent only when the
   * records that they depend on are on disk.
   */
  #process(ready: Ready): void {
    this.#send(ready.messages);
    const records: WalRecord[] = [];
    if (ready.snapshot !== null) records.push(...this.#adoptReceived(ready.snapshot));
    records.push(...entryRecords(ready.entries));
    if (ready.hardState !== null) records.push({ kind: "hard-state", hardState: ready.hardState });
    const { wal } = this.#options.files;
    if (records.length > 0) wal.append(records);
    this.#unsynced.push(ready);
    if (ready.mustSync) {
      // The transport writes after this turn. A sync that started earlier would delay the messages to the other
      // members.
      if (ready.messages.length > 0) setImmediate(() => this.#sync(ready));
      else this.#sync(ready);
    } else {
      this.#acknowledgeSynced(0);
    }
    for (const { context, index } of ready.readStates) this.#barriers.answered(context, index);
    this.#toApply.push(...ready.committed);
    this.#apply();
    if (ready.readStates.length > 0) this.#barriers.applied(this.applied);
  }

  #sync({ token, entries }: Ready): void {
    const began = this.#options.clock.monotonic();
    const finished = this.#pendingSyncs.begin(entries.at(-1)?.index ?? 0);
    this.#options.files.wal.sync().then(
      () => {
        finished();
        this.#syncTimes.add(this.#options.clock.monotonic() - began);
        this.#synced(token);
      },
      (error) => this.fatal(error),
    );
  }

  #synced(token: number): void {
    this.#guarded(() => this.#acknowledgeSynced(token));
    this.#turn();
  }

  /** Reports to the core that each Ready up to `token` is on disk, and the following ones that had nothing to sync. */
  #acknowledgeSynced(token: number): void {
    for (let first = this.#unsynced[0]; first !== undefined; first = this.#unsynced[0]) {
      if (first.token > token && first.mustSync) return;
      this.#unsynced.shift();
      this.node.stabilized(first.token);
      this.#send(first.afterSync);
    }
  }

  #send(messages: readonly Message[]): void {
    if (messages.length === 0) return;
    const byMember = new Map<number, Message[]>();
    for (const m of messages) {
      if (m.kind === "append") this.#deferred.delete(m.to);
      // An empty append only carries the commit index. The next append with entries carries it too, which saves a
      // message and its answer.
      if (m.kind === "append" && m.entries.length === 0) this.#deferred.set(m.to, m);
      else if (m.kind === "snapshot") this.#sendSnapshot(m.to, m.term);
      else if (byMember.has(m.to)) byMember.get(m.to)!.push(m);
      else byMember.set(m.to, [m]);
    }
    for (const [to, batch] of byMember) this.#transport!.send(to, batch);
  }

  #sendSnapshot(to: number, term: number): void {
    const { logger } = this.#options;
    const meta = this.#snapshots.current?.meta;
    const report = (ok: boolean) =>
      this.#guarded(() => {
        this.node.reportSnapshot(to, ok);
        this.schedule();
      });
    if (meta === undefined) {
      report(false);
      return;
    }
    logger.info("sending a snapshot", { to, index: meta.index });
    this.#transport!.sendSnapshot(to, term, meta, this.#rewriteIfUnreadable(this.#snapshots.pieces())).then(
      () => {
        this.#failedSends.delete(to);
        report(true);
      },
      (error) => {
        logger.warn("failed to send a snapshot", { to, index: meta.index, error });
        const failures = this.#failedSends.get(to) ?? 0;
        this.#failedSends.set(to, failures + 1);
        this.#options.clock.after(backoffMs(failures, RESEND_BACKOFF), () => report(false));
      },
    );
  }

  /**
   * Writes a new snapshot when the present one turns out to be damaged while it is sent. The state in memory is intact,
   * and without a readable snapshot no member that is far behind could catch up.
   */
  #rewriteIfUnreadable(pieces: SnapshotPieces): SnapshotPieces {
    const watched = async function* (this: RaftLoop, offset: number): AsyncGenerator<Uint8Array> {
      try {
        yield* pieces(offset);
      } catch (error) {
        this.#options.logger.error("failed to read the newest snapshot, writing a new one", { error });
        void this.#snapshot();
        throw error;
      }
    };
    return watched.bind(this);
  }

  // --- applying ---

  /** Applies committed entries up to the first membership change whose commit is not on disk yet. */
  #apply(): void {
    if (this.#restoring || this.#persistingCommit) return;
    const blocked = this.#toApply.findIndex(({ type, index }) => type === "conf" && index > this.#durableCommit);
    const entries = this.#toApply.splice(0, blocked < 0 ? this.#toApply.length : blocked);
    if (blocked >= 0) this.#persistCommit(this.#toApply.at(-1)!.index);
    if (entries.length === 0) return;
    let batch: Extract<Committed, { kind: "entry" }>[] = [];
    const flush = () => {
      if (batch.length > 0) this.#options.stateMachine.apply(batch);
      batch = [];
    };
    for (const entry of entries) {
      if (entry.type === "conf") {
        flush();
        this.#applyConf(decodeConfChange(entry.data));
      } else if (entry.data.length > 0) {
        batch.push({ kind: "entry", index: entry.index, term: entry.term, data: entry.data });
      }
    }
    flush();
    this.#appliedTo(entries.at(-1)!.index);
    for (const { index, term, data } of entries) {
      this.#bytesSinceSnapshot += data.length;
      this.#waiters.applied(index, term);
    }
    const due = this.applied - this.#snapshots.index >= this.#options.snapshotEvery;
    if (due || this.#bytesSinceSnapshot >= SNAPSHOT_BYTES) void this.#snapshot();
  }

  /**
   * Syncs the commit index to disk before a membership change is applied. A removed member never answers again: a
   * member that forgot the removal in a crash would ask it for its vote for ever.
   */
  #persistCommit(index: number): void {
    this.#persistingCommit = true;
    const finished = this.#pendingSyncs.begin(index);
    this.#options.files.wal.sync().then(
      () => {
        finished();
        this.#persistingCommit = false;
        this.#durableCommit = index;
        this.#guarded(() => this.#apply());
        this.#turn();
      },
      (error) => this.fatal(error),
    );
  }

  #appliedTo(index: number): void {
    this.applied = index;
    this.node.applied(index);
    this.#barriers.applied(index);
  }

  #applyConf(change: ConfChange): void {
    this.node.applyConfChange(change);
    if (change.kind === "remove") this.peers.delete(change.id);
    else if (change.context.length > 0) this.peers.set(change.id, decodePeer(change.context));
    this.#options.files.wal.append([{ kind: "peers", data: encodePeers(this.peers.values()) }]);
    this.#updatePeers();
    this.#options.logger.info("managers changed", { change: change.kind, id: change.id });
  }

  #updatePeers(): void {
    this.peersVersion++;
    this.#transport!.setPeers([...this.peers.values()].filter((p) => p.raftId !== this.#options.files.raftId));
  }

  // --- snapshots ---

  /** Captures the state synchronously, then writes it chunk by chunk. */
  async #snapshot(): Promise<void> {
    if (this.#snapshotting || this.#restoring || this.#options.clock.monotonic() < this.#nextSnapshotAt) return;
    this.#snapshotting = true;
    const bytesBefore = this.#bytesSinceSnapshot;
    const { files, stateMachine, keepEntries, logger } = this.#options;
    const snapshots = this.#snapshots;
    try {
      const index = this.applied;
      const meta: SnapshotMeta = { index, term: this.node.termAt(index), conf: this.node.status().conf };
      const file = await snapshots.write(
        meta,
        encodePeers(this.peers.values()),
        this.#whileRunning(stateMachine.snapshot()),
      );
      // A newer snapshot may have been received meanwhile. Then this one is not used.
      if (this.stopped !== null || index <= snapshots.index) return;
      files.wal.append([{ kind: "snapshot", index, term: meta.term, reset: false }]);
      await files.wal.sync();
      if (index <= snapshots.index) return;
      snapshots.activate(file, meta);
      this.#bytesSinceSnapshot -= bytesBefore;
      this.#snapshotAt = this.#options.clock.now();
      this.node.snapshotted(meta);
      this.node.compact(index - keepEntries, KEEP_BYTES);
      files.wal.release(Math.min(index - keepEntries, snapshots.fallbackIndex));
      await dropUnneededKeys(this.#options.disk, files, logger);
      logger.info("wrote a snapshot", { index });
    } catch (error) {
      if (!isDiskFull(error)) this.fatal(error);
      else {
        // Until it succeeds, the log only grows.
        logger.warn("not enough disk space for a snapshot, retrying later", { error });
        this.#nextSnapshotAt = this.#options.clock.monotonic() + SNAPSHOT_RETRY_MS;
      }
    } finally {
      this.#snapshotting = false;
    }
  }

  /**
   * Passes `chunks` on until the log stops. After that its folder must not be written: another log may have opened it.
   */
  *#whileRunning(chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
    for (const chunk of chunks) {
      if (this.stopped !== null) throw this.stopped;
      yield chunk;
    }
    if (this.stopped !== null) throw this.stopped;
  }

  /** See `TransportHost.beginSnapshot`. */
  beginSnapshot(id: SnapshotId): SnapshotReceipt {
    const { stopped } = this;
    if (stopped !== null) return { offset: 0, receive: () => Promise.reject(stopped) };
    const { offset, receive } = this.#snapshots.begin(id);
    if (offset > 0) this.#options.logger.info("resuming an interrupted snapshot transfer", { ...id, offset });
    return { offset, receive: async (term, pieces) => this.#deliverSnapshot(id.from, term, await receive(pieces)) };
  }

  /** Passes a completely received snapshot to the core, which may ignore it. */
  #deliverSnapshot(from: number, term: number, received: Received): void {
    if (this.stopped !== null) throw this.stopped;
    this.#options.logger.info("received a snapshot", { from, index: received.meta.index });
    this.#received = received;
    this.#guarded(() =>
      this.node.step({ kind: "snapshot", from, to: this.#options.files.raftId, term, snapshot: received.meta }),
    );
    this.#turn();
    // The core did not need it any more.
    if (this.#received !== null) this.#snapshots.discard(received);
    this.#received = null;
  }

  /**
   * Replaces log, members and state by the received snapshot. Returns the records that say so in the write-ahead log.
   */
  #adoptReceived(meta: SnapshotMeta): WalRecord[] {
    const received = this.#received;
    assert(received?.meta.index === meta.index, "a received snapshot has its file");
    this.#received = null;
    this.#snapshots.adopt(received);
    this.#bytesSinceSnapshot = 0;
    this.#snapshotAt = this.#options.clock.now();
    // Members that the snapshot does not mention are newer than it. One of them may be the leader that has sent it: its
    // messages are only accepted from a known member.
    const { voters, learners, removed } = meta.conf;
    for (const id of [...voters, ...learners, ...removed]) this.peers.delete(id);
    for (const peer of decodePeers(received.peers)) this.peers.set(peer.raftId, peer);
    this.#updatePeers();
    this.#toApply = [];
    this.#restore().then(
      () => this.#turn(),
      (error) => this.fatal(error),
    );
    return [
      { kind: "snapshot", index: meta.index, term: meta.term, reset: true },
      { kind: "peers", data: encodePeers(this.peers.values()) },
    ];
  }

  /**
   * Restores the state machine from the newest snapshot. Messages are received meanwhile, also at start, but no entry
   * is applied until this is done. A snapshot that arrives in between is restored afterwards, never concurrently.
   */
  async #restore(): Promise<void> {
    if (this.#restoring || this.#snapshots.current === null) return;
    this.#restoring = true;
    for (let done = 0; done < this.#snapshots.index;) {
      const { index } = this.#snapshots;
      await this.#options.stateMachine.restore({ kind: "snapshot", index, chunks: this.#snapshots.chunks() });
      done = index;
    }
    this.#restoring = false;
    this.#guarded(() => {
      this.#appliedTo(this.#snapshots.index);
      this.#apply();
    });
  }

  // --- stopping ---

  /** Stops the log after an error from which it can't recover. */
  fatal(error: unknown): void {
    if (this.stopped !== null) return;
    this.#options.logger.error("the replicated log stopped", { error });
    this.halt(new TswarmError("unavailable", "the replicated log stopped after an error", { cause: error }));
    this.#options.files.wal.abandon();
    this.#options.files.unlock();
    this.#options.onFatal(error);
  }

  /** Ends the ticks and turns, and rejects everything that waits with `reason`. */
  halt(reason: TswarmError): void {
    if (this.stopped !== null) return;
    this.stopped = reason;
    this.#cancelTick();
    this.#transport?.close();
    for (const { reject } of this.#proposals.splice(0)) reject(reason);
    this.#waiters.rejectOtherTerms(undefined, "this manager stopped after the proposal");
    this.#barriers.rejectAll(reason);
  }
}
