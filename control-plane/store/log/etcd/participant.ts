// Keeps a manager taking part: it catches up, takes a lease, watches for changes, and leads if nobody else does. Whatever goes
// wrong ends this session, and the next one begins by revoking its lease. So no write of a former session can arrive later.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { Mutex } from "#base/flow-control/mutex.ts";
import type { Logger } from "#base/log.ts";
import { type Sleep, sleepWith } from "#base/sleep.ts";
import type { StateMachine } from "#control-plane/store/log/log.ts";
import { SyncTimes } from "#control-plane/store/log/raft/sync-times.ts";
import type { EtcdClient } from "./client.ts";
import { failureOf } from "./errors.ts";
import { hasLease, isAbsent } from "./layout.ts";
import { Leader } from "./leader.ts";
import { acquireLease, appoint, type Holder, keepLease, revokeLease } from "./lease.ts";
import { withVoter } from "./manifest.ts";
import { Replica, type View } from "./replica.ts";

const RETRY_MS = 500;
/** A follower collects changes for this long, unless a read barrier asks for them. */
const COLLECT_MS = 20;
/** A manager that stops waits this long for etcd to revoke its lease. */
const RESIGN_MS = 1_500;

export type ParticipantOptions = {
  readonly client: EtcdClient;
  readonly clusterId: string;
  readonly raftId: number;
  /** Opens this member's envelope of the manifest. */
  readonly secret: string;
  readonly stateMachine: StateMachine;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly snapshotEvery?: number; // 10,000 entries
  /** The state machine no longer matches the data in etcd. The process should exit. */
  readonly onFatal: (error: unknown) => void;
  readonly onRemoved: () => void;
};

type Session = { readonly lease: string; readonly controller: AbortController };

export class Participant {
  readonly replica: Replica;
  readonly syncTimes: SyncTimes = new SyncTimes();
  /** Set while this manager leads. */
  leader: Leader | undefined;
  /** Why nothing can be written. */
  problem: TswarmError | undefined;
  isRemoved = false;
  /** How long the latest lease lasts without a renewal. */
  leaseMs: number | undefined;
  /** Catches up with etcd, and acts on what it finds. */
  readonly refresh: () => Promise<void>;
  readonly #options: ParticipantOptions;
  readonly #onChange: () => void;
  readonly #sleep: Sleep;
  readonly #mutex = new Mutex();
  readonly #stopping = new AbortController();
  #session: Session | undefined;
  #isCollecting = false;

  /** @param onChange is called when the leader or the members may have changed */
  constructor(options: ParticipantOptions, onChange: () => void) {
    this.replica = new Replica(options.client, options, options.stateMachine);
    this.#options = options;
    this.#onChange = onChange;
    this.#sleep = sleepWith(options.clock);
    this.refresh = this.#mutex.shared(() => this.#refresh().catch((error) => Promise.reject(this.#fail(error))));
    void this.#run();
  }

  /** A full etcd still answers reads. */
  get canRead(): boolean {
    return this.problem === undefined || failureOf(this.problem) === "full";
  }

  /** 0 if unknown. */
  get leaderId(): number {
    const { raftId } = this.#options;
    if (this.leader) return raftId;
    const named = this.replica.view?.leader?.raftId ?? 0;
    return this.canRead && named !== raftId ? named : 0;
  }

  /** The error for a write on a manager that does not lead. */
  notLeader(): TswarmError {
    const leaderAddr = this.replica.view?.manifest.members.find(({ raftId }) => raftId === this.leaderId)?.addr;
    return this.problem ?? new TswarmError("not_leader", "this manager is not the leader", { leaderAddr });
  }

  /** Ends this leader's term, and begins one of `next`. */
  async handOver(next: Holder): Promise<void> {
    const { client } = this.#options;
    await this.#mutex.run(async () => {
      if (!this.#session) throw this.notLeader();
      await appoint(client, next, hasLease(client.layout.leader, this.#session.lease));
    });
    await this.refresh();
  }

  /** Stops like a crash: the lease has to expire. */
  abandon(): void {
    this.#halt(new TswarmError("unavailable", "this manager was stopped"));
    this.#options.client.close();
  }

  async stop(): Promise<void> {
    const { client, logger } = this.#options;
    const session = this.#session;
    this.#halt(new TswarmError("unavailable", "this manager is stopping"));
    if (session) {
      const revoked = new AbortController();
      this.#mutex
        .run(() => revokeLease(client, session.lease))
        .catch((error) => logger.warn("stopping without revoking the lease in etcd", { error }))
        .finally(() => revoked.abort());
      await this.#sleep(RESIGN_MS, revoked.signal);
    }
    client.close();
  }

  async #run(): Promise<void> {
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      await this.#runSession().catch((error) => this.#fail(error));
      await this.#sleep(RETRY_MS, signal);
    }
  }

  async #runSession(): Promise<void> {
    const { client, raftId } = this.#options;
    await this.refresh();
    // After a crash of the leader's process, this also spares the others the wait for its lease.
    const former = this.replica.view!.leases.get(raftId);
    if (former !== undefined) await revokeLease(client, former);
    const { lease, leaseMs } = await acquireLease(client, raftId);
    this.leaseMs = leaseMs;
    const session = { lease, controller: new AbortController() };
    if (this.#stopping.signal.aborted) return;
    this.#session = session;
    this.#setProblem(undefined);
    const { signal } = session.controller;
    await Promise.race([keepLease(client, session.lease, this.#sleep, signal), this.#watch(signal)]);
  }

  /** A watch only says when to read, so it does not matter what one misses before the next begins. */
  async #watch(signal: AbortSignal): Promise<void> {
    const { client } = this.#options;
    const { live, tip } = client.layout;
    while (!signal.aborted) {
      await client.connection.watch(live, signal, (keys) => {
        const isOnlyTip = keys.length > 0 && keys.every((key) => key === tip);
        if (!isOnlyTip) this.#refreshInBackground();
        else if (!this.leader) this.#collect();
      });
      await this.#sleep(RETRY_MS, signal);
      if (!signal.aborted) this.#refreshInBackground();
    }
  }

  #refreshInBackground(): void {
    // A failure has ended the session.
    this.refresh().catch(() => {});
  }

  #collect(): void {
    if (this.#isCollecting) return;
    this.#isCollecting = true;
    this.#options.clock.after(COLLECT_MS, () => {
      this.#isCollecting = false;
      this.#refreshInBackground();
    });
  }

  async #refresh(): Promise<void> {
    const { client, raftId } = this.#options;
    if (this.#stopping.signal.aborted) throw this.problem;
    let view = await this.replica.sync();
    if (view.leader === undefined && this.#session) {
      await appoint(client, { raftId, lease: this.#session.lease }, isAbsent(client.layout.leader));
      view = await this.replica.sync();
    }
    this.#follow(view);
    this.#onChange();
  }

  #follow({ leader, manifest, leases }: View): void {
    const own = leader?.lease === this.#session?.lease ? leader : undefined;
    if (own?.term !== this.leader?.term) {
      this.#setProblem(undefined);
      this.#stepDown();
      if (own) this.#lead(own.lease, own.term);
    }
    for (const { raftId, voter } of manifest.members)
      if (!voter && leases.has(raftId))
        // After a failure, the next term does it.
        this.leader?.changeManifest((present) => withVoter(present, raftId)).catch(() => {});
  }

  #lead(lease: string, term: number): void {
    const onFailure = (error: unknown): void => {
      if (failureOf(error) === "full") void this.#waitForSpace(leader, lease, TswarmError.from(error));
      else this.#fail(error);
    };
    const shared = { replica: this.replica, mutex: this.#mutex, syncTimes: this.syncTimes };
    const options = { snapshotEvery: 10_000, ...this.#options, ...shared, onManifest: this.#onChange, onFailure };
    const leader = new Leader(options, lease, term);
    this.leader = leader;
  }

  /**
   * A full etcd can't elect anybody, so the leader stays and serves reads. It tries to begin a new term, in which its
   * components make up for the writes that were refused.
   */
  async #waitForSpace(leader: Leader, lease: string, full: TswarmError): Promise<void> {
    leader.refuse(full);
    this.#setProblem(full);
    for (;;) {
      await this.#sleep(2 * RETRY_MS, this.#stopping.signal);
      if (this.leader !== leader) return;
      // Other failures end the session too.
      await this.handOver({ raftId: this.#options.raftId, lease }).catch(() => {});
    }
  }

  #stepDown(): void {
    const { leader } = this;
    this.leader = undefined;
    leader?.refuse(this.notLeader());
  }

  #setProblem(problem: TswarmError | undefined): void {
    const { logger } = this.#options;
    if (problem && problem.message !== this.problem?.message) logger.warn("can't use etcd", { error: problem });
    if (!problem && this.problem) logger.info("can use etcd again");
    this.problem = problem;
  }

  #endSession(): void {
    this.#session?.controller.abort();
    this.#session = undefined;
    this.#stepDown();
    this.#onChange();
  }

  #halt(reason: TswarmError): void {
    this.#stopping.abort();
    this.problem = reason;
    this.#endSession();
  }

  /** Returns the error for those who wait. */
  #fail(thrown: unknown): TswarmError {
    if (this.#stopping.signal.aborted) return this.problem!;
    const error = TswarmError.from(thrown);
    const cause = error.code === "unknown_outcome" ? TswarmError.from(error.cause) : error;
    const problem = cause.code === "unavailable" ? cause : new TswarmError("unavailable", cause.message, { cause });
    if (cause.retryable || cause.code === "not_found") {
      this.#setProblem(problem);
      this.#endSession();
      return problem;
    }
    this.isRemoved = cause.code === "forbidden" || cause.code === "conflict";
    this.#halt(problem);
    if (this.isRemoved) this.#options.onRemoved();
    else this.#options.onFatal(error);
    return problem;
  }
}
