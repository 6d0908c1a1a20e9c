// One raft member: a disk that persists, and a process that crashes and starts again. The process runs the real host
// with the real core.
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import type { Random } from "#base/random.ts";
import type { Disk } from "#control-plane/store/log/raft/disk.ts";
import type { InitialMembers } from "#control-plane/store/log/raft/member-files.ts";
import { openRaftLog, type RaftLog } from "#control-plane/store/log/raft/raft-log.ts";
import type { RaftTransport, TransportHost } from "#control-plane/store/log/raft/transport.ts";
import type { Core } from "#control-plane/store/log/raft-algorithm/core.ts";
import { between, chance, fork } from "#test-cluster/simulators/kit/draw.ts";
import type { Actor } from "#test-cluster/simulators/kit/event-heap.ts";
import { DiskFault, SimDisk } from "#test-cluster/simulators/kit/sim-disk.ts";
import type { Trace } from "#test-cluster/simulators/kit/trace.ts";
import type { VirtualTime } from "#test-cluster/simulators/kit/virtual-time.ts";
import type { FaultMix } from "#test-cluster/simulators/raft/fault-mix.ts";
import { SimKeys } from "#test-cluster/simulators/raft/sim-keys.ts";
import { SimState, type StateWatch } from "#test-cluster/simulators/raft/sim-state.ts";

/** One run of the member's process, from its start to its crash. */
export type MemberInstance = Actor & {
  readonly member: SimMember;
  readonly number: number;
  readonly state: SimState;
  host: TransportHost | null;
  /** Null while the log is being opened. */
  log: RaftLog | null;
  core: Core | null;
  // The fields below belong to the checks: what they have seen so far.
  seenCommit: number;
  seenApplied: number;
  seenTerm: number;
  /** The last term this member led, and within it the last index and the match index of each follower. */
  leading: number;
  seenLast: number;
  readonly seenMatches: Map<number, number>;
};

export type MemberEnvironment = {
  readonly time: VirtualTime;
  readonly trace: Trace;
  readonly mix: FaultMix;
  readonly random: Random;
  readonly watch: StateWatch;
  readonly transport: (instance: MemberInstance) => RaftTransport;
  readonly onCore: (instance: MemberInstance, core: Core) => void;
  readonly onDead: (member: SimMember, why: string) => void;
  /** `stack` is only printed. It is not part of the trace. */
  readonly violate: (property: string, detail: string, stack?: string) => void;
  /** Wraps the disk. Used by tests of the simulator itself. */
  readonly wrapDisk: (disk: Disk) => Disk;
};

export class SimMember {
  readonly raftId: number;
  readonly nodeId: string;
  instance: MemberInstance | null = null;
  removed = false;
  /** The disk is corrupted, and the member refuses to start. */
  lost = false;
  healed = false;
  /** Replaces the sync time of the fault mix. */
  syncMs: number | undefined;
  /** The size of the cluster that the member assumes. */
  nodes = 0;
  /**
   * The number of steps (events, disk operations, sent batches) until the process crashes in the middle of one. -1:
   * never.
   */
  #crashAfter = -1;
  /** The speed of the member's clock relative to true time, and the error of its wall clock in ms. */
  #rate: number;
  #wallOffset = 0;
  #isCorrupted = false;
  #nextSyncFails = false;
  #disk: SimDisk;
  #keys = new SimKeys();
  #beginning: InitialMembers;
  #environment: MemberEnvironment;
  #random: Random;
  #instances = 0;

  constructor(raftId: number, nodeId: string, beginning: InitialMembers, environment: MemberEnvironment) {
    this.raftId = raftId;
    this.nodeId = nodeId;
    this.#beginning = beginning;
    this.#environment = environment;
    this.#random = fork(environment.random);
    this.#disk = new SimDisk(fork(this.#random));
    this.#rate = between(this.#random, 0.95, 1.05);
  }

  get alive(): boolean {
    return this.instance !== null && !this.instance.dead;
  }

  start(): void {
    const { time, trace, watch, mix } = this.#environment;
    const number = ++this.#instances;
    const name = `${this.raftId}.${number}`;
    const waits = fork(this.#random);
    const restoring = (): Promise<void> => time.wait(waits.float() * mix.restoreMs, instance);
    const instance: MemberInstance = {
      name,
      dead: false,
      pausedUntil: 0,
      member: this,
      number,
      state: new SimState(name, watch, restoring),
      host: null,
      log: null,
      core: null,
      seenCommit: 0,
      seenApplied: 0,
      seenTerm: 0,
      leading: 0,
      seenLast: 0,
      seenMatches: new Map(),
    };
    this.instance = instance;
    trace.note(time.now, `${name} starts`);
    time.after(0, instance, () => {
      this.#open(instance).then(
        (log) => {
          instance.log = log;
        },
        (error) => this.#failed(instance, error),
      );
    });
  }

  #open(instance: MemberInstance): Promise<RaftLog> {
    const { time, mix, transport } = this.#environment;
    const random = fork(this.#random);
    return openRaftLog({
      dir: "/member",
      raftId: this.raftId,
      clusterId: "simulated",
      keys: this.#keys,
      initialMembers: this.#beginning,
      stateMachine: instance.state,
      transport: (host) => {
        instance.host = host;
        return transport(instance);
      },
      clock: {
        now: () => time.now + this.#wallOffset,
        monotonic: () => time.now,
        after: (ms, callback) => time.after(ms / this.#rate, instance, callback),
      },
      random,
      logger: silentLogger,
      nodes: () => this.nodes,
      tickMs: mix.tickMs,
      electionTicks: mix.electionTicks,
      snapshotEvery: mix.snapshotEvery,
      keepEntries: mix.keepEntries,
      segmentBytes: mix.segmentBytes,
      disk: this.#mount(instance),
      onFatal: (error) => this.#failed(instance, error),
      onRemoved: () => {
        this.removed = true;
        this.crash("was removed");
      },
    });
  }

  #mount(instance: MemberInstance): Disk {
    const { time, mix, wrapDisk } = this.#environment;
    const random = fork(this.#random);
    return wrapDisk(
      this.#disk.mount({
        wait: (ms) => time.wait(ms, instance),
        syncMs: () => {
          if (this.#nextSyncFails) {
            this.#nextSyncFails = false;
            return "fault";
          }
          if (this.healed) return 0.2;
          if (this.syncMs !== undefined) return this.syncMs * between(random, 0.8, 1.2);
          return chance(random, mix.slowSyncRate)
            ? random.float() * mix.slowSyncMs
            : mix.syncMs * between(random, 0.5, 1.5);
        },
        beforeChange: () => this.step(instance),
      }),
    );
  }

  onCore(core: Core): void {
    this.instance!.core = core;
    this.#environment.onCore(this.instance!, core);
  }

  /** Ends the process. Unsynced data may be lost. */
  crash(why: string): void {
    const { instance } = this;
    if (instance === null || instance.dead) return;
    instance.dead = true;
    this.#crashAfter = -1;
    this.#nextSyncFails = false;
    this.#disk.losePower();
    this.#environment.trace.note(this.#environment.time.now, `${instance.name} ${why}`);
    this.#environment.onDead(this, why);
  }

  crashAfterSteps(count: number): void {
    this.#crashAfter = count;
  }

  /** Counts the end of an event as a step. */
  endOfEvent(): void {
    if (this.#crashAfter >= 0 && this.#crashAfter-- === 0) this.crash("crashes");
  }

  /** Counts a step of the process. Throws if the process crashes in it or is already dead. */
  step(instance: MemberInstance): void {
    if (!instance.dead) {
      if (this.#crashAfter < 0 || this.#crashAfter-- > 0) return;
      this.crash("crashes in the middle of an operation");
    }
    throw new Error("this process is dead");
  }

  failNextSync(): void {
    this.#nextSyncFails = true;
  }

  pause(ms: number): void {
    if (this.instance === null) return;
    this.instance.pausedUntil = this.#environment.time.now + ms;
    this.#environment.trace.note(this.#environment.time.now, `${this.instance.name} pauses for ${ms.toFixed(0)} ms`);
  }

  /** Keeps the disk full for `ms`. */
  fillDisk(ms: number): void {
    const { time, trace } = this.#environment;
    this.#disk.full++;
    trace.note(time.now, `the disk of ${this.raftId} is full for ${ms.toFixed(0)} ms`);
    time.after(ms, time.world, () => {
      this.#disk.full--;
    });
  }

  /** Flips some bits on the disk. */
  rot(random: Random): void {
    if (this.removed || this.lost) return;
    const what = this.#disk.rot(random);
    if (what === null) return;
    this.#isCorrupted = true;
    this.#environment.trace.note(this.#environment.time.now, `the disk of ${this.raftId} is corrupted: ${what}`);
  }

  /** Rotates the member's data key, as `tsctl cluster update` can request. */
  rotateKey(): void {
    this.#keys.rotate();
    this.#environment.trace.note(this.#environment.time.now, `the data key of ${this.raftId} is rotated`);
  }

  /** Changes the speed of the member's clock and makes its wall clock jump. */
  changeClock(random: Random): void {
    const { time, trace, mix } = this.#environment;
    this.#rate = between(random, 1 - mix.clockDrift, 1 + mix.clockDrift);
    this.#wallOffset = (random.float() - 0.5) * 2 * 86_400_000;
    trace.note(time.now, `the clock of ${this.raftId} now runs at ${this.#rate.toFixed(2)}`);
  }

  heal(): void {
    this.healed = true;
    this.#disk.full = 0;
    this.#rate = 1;
    this.#crashAfter = -1;
    this.#nextSyncFails = false;
    if (this.instance !== null) this.instance.pausedUntil = 0;
  }

  #failed(instance: MemberInstance, error: unknown): void {
    if (instance.dead) return;
    if (hasCause(error, (e) => e instanceof DiskFault)) this.crash("stops after a failed sync");
    else if (hasCause(error, (e) => (e as { code?: unknown }).code === "ENOSPC")) this.crash("stops: its disk is full");
    else if (this.#isCorrupted && error instanceof TswarmError) {
      this.lost = true;
      this.crash(`refuses its damaged disk: ${error.message}`);
    } else {
      const { message, stack } = error as Error;
      this.#environment.violate("a member stops only after a disk failure", `${instance.name}: ${message}`, stack);
    }
  }
}

const hasCause = (error: unknown, is: (error: object) => boolean): boolean =>
  typeof error === "object" && error !== null && (is(error) || hasCause((error as { cause?: unknown }).cause, is));
