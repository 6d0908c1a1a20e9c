// One run of the simulator: a cluster with the faults that its seed draws, followed by a phase without faults. All
// randomness comes from the seed, so the same seed produces the same trace, byte for byte.
import type { Random } from "#base/random.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import type { Disk } from "#control-plane/store/log/raft/disk.ts";
import type { Peer } from "#control-plane/store/log/raft/peers.ts";
import { exponential, fork } from "#test-cluster/simulators/kit/draw.ts";
import type { Actor } from "#test-cluster/simulators/kit/event-heap.ts";
import { Trace } from "#test-cluster/simulators/kit/trace.ts";
import { VirtualTime } from "#test-cluster/simulators/kit/virtual-time.ts";
import { Clients } from "#test-cluster/simulators/raft/clients.ts";
import { drawFaultMix, type FaultMix } from "#test-cluster/simulators/raft/fault-mix.ts";
import { Histories } from "#test-cluster/simulators/raft/histories.ts";
import { LogChecks } from "#test-cluster/simulators/raft/log-checks.ts";
import { type MemberInstance, SimMember } from "#test-cluster/simulators/raft/member.ts";
import { Nemesis } from "#test-cluster/simulators/raft/nemesis.ts";
import { Network } from "#test-cluster/simulators/raft/network.ts";
import { observeCores } from "#test-cluster/simulators/raft/observe-cores.ts";
import { Operators } from "#test-cluster/simulators/raft/operators.ts";
import { useQuickCipher } from "#test-cluster/simulators/raft/quick-cipher.ts";
import { StateChecks } from "#test-cluster/simulators/raft/state-checks.ts";

/** `stack` is that of the error that ended a member. */
export type Violation = { readonly property: string; readonly detail: string; readonly stack?: string | undefined };

export type Run = {
  readonly seed: number;
  readonly violation: Violation | null;
  readonly mix: FaultMix;
  /** A hash over the trace. Equal for equal seeds. */
  readonly hash: string;
  readonly simulatedMs: number;
  readonly lastEvents: readonly string[];
  readonly events: number;
  readonly elections: number;
  readonly commits: number;
  readonly acknowledged: number;
  /** Operations in the checked histories. */
  readonly checked: number;
  /** The number of members that refused to start with a corrupted disk. */
  readonly lost: number;
};

export type RunOptions = {
  readonly seed: number;
  /** The simulated duration of the phase with faults. */
  readonly seconds: number;
  /** Overrides parts of the fault mix that the seed draws. */
  readonly faults?: Partial<FaultMix>;
  readonly wrapDisk?: (disk: Disk) => Disk;
  /** Gives errors a stack trace. Slow, because raft rejects many requests with an error. */
  readonly stacks?: boolean;
  /** Called with each line of the trace. */
  readonly onLine?: (line: string) => void;
  /** Continues the run after `seconds`, instead of the phase without faults. */
  readonly play?: (cluster: Cluster) => Promise<void>;
};

/** The time after healing within which the cluster must work, in longest election timeouts. */
const HEAL_TIMEOUTS = 10;

class Cluster {
  readonly time = new VirtualTime((property, detail) => this.violate(property, detail));
  readonly trace: Trace;
  readonly members = new Map<number, SimMember>();
  readonly mix: FaultMix;
  readonly logs: LogChecks;
  readonly states: StateChecks;
  readonly network: Network;
  readonly histories = new Histories();
  readonly clients: Clients;
  readonly operators: Operators;
  readonly nemesis: Nemesis;
  violation: Run["violation"] = null;
  healed = false;
  #random: Random;
  #restarts: Random;
  #wrapDisk: (disk: Disk) => Disk;

  constructor({ seed, faults, wrapDisk, onLine }: RunOptions) {
    this.trace = new Trace(onLine);
    const random = seededRandom(seed);
    this.#random = random;
    this.#restarts = fork(random);
    this.#wrapDisk = wrapDisk ?? ((disk) => disk);
    this.mix = { ...drawFaultMix(fork(random)), ...faults };
    const { time, trace, mix, members } = this;
    this.logs = new LogChecks(this.violate, (raftId) => {
      const instance = members.get(raftId)?.instance;
      return instance?.dead === false ? (instance.core ?? undefined) : undefined;
    });
    this.states = new StateChecks(this.violate, (operation, done) => this.histories.applied(operation, done));
    const shared = { time, trace, mix, members };
    this.network = new Network({
      ...shared,
      random: fork(random),
      onSend: (instance, m) => this.logs.sent(instance, m),
    });
    const peers: Peer[] = Array.from({ length: mix.members }, (_, i) => ({
      raftId: i + 1,
      nodeId: `node-${i + 1}`,
      addr: `node-${i + 1}`,
    }));
    for (const { raftId, nodeId } of peers) this.#addMember(raftId, nodeId, { kind: "bootstrap", members: peers });
    this.nemesis = new Nemesis({ ...shared, random: fork(random), network: this.network });
    const { histories, states: checks } = this;
    this.clients = new Clients({ time, mix, members, random: fork(random), checks, histories });
    this.operators = new Operators({
      time,
      mix,
      members,
      random: fork(random),
      addMember: (raftId, nodeId, known) => {
        if (!members.has(raftId)) this.#addMember(raftId, nodeId, { kind: "join", peers: known });
      },
    });
  }

  violate = (property: string, detail: string, stack?: string): void => {
    if (this.violation !== null) return;
    this.violation = { property, detail, stack };
    this.trace.note(this.time.now, `VIOLATED ${property}: ${detail}`);
  };

  #addMember(raftId: number, nodeId: string, beginning: ConstructorParameters<typeof SimMember>[2]): void {
    const { time, trace, mix } = this;
    const member = new SimMember(raftId, nodeId, beginning, {
      time,
      trace,
      mix,
      random: this.#random,
      watch: this.states,
      violate: this.violate,
      wrapDisk: this.#wrapDisk,
      transport: (instance) => this.network.transport(instance),
      onCore: (instance, core) => {
        Object.assign(core.config, mix.limits);
        this.logs.started(instance, core);
      },
      onDead: (dead) => {
        this.network.connectionsLost(dead.raftId);
        this.#restartLater(dead);
      },
    });
    this.members.set(raftId, member);
    if (this.healed) member.heal();
    member.start();
  }

  #restartLater(member: SimMember): void {
    const ms = this.healed ? 10 : exponential(this.#restarts, this.mix.downMs);
    this.time.after(ms, this.time.world, () => {
      if (!member.alive && !member.removed && !member.lost) member.start();
    });
  }

  #step = (actor: Actor): boolean => {
    const instance = actor as MemberInstance;
    if (actor !== this.time.world && instance.core !== null && !instance.dead) {
      this.logs.check(instance, instance.core);
      instance.member.endOfEvent();
    }
    return this.violation !== null;
  };

  async safetyPhase(ms: number): Promise<void> {
    await this.time.run(ms, this.#step);
  }

  heal(): void {
    this.trace.note(this.time.now, "all faults end");
    this.healed = true;
    this.nemesis.end();
    this.clients.end();
    this.operators.end();
    this.network.heal();
    for (const member of this.members.values()) {
      member.heal();
      if (!member.alive && !member.removed && !member.lost) member.start();
    }
  }

  /**
   * Checks that within a bounded time the cluster accepts a proposal, and all its members agree on the state and answer
   * reads.
   */
  async livenessPhase(): Promise<void> {
    const { tickMs, electionTicks } = this.mix;
    const begin = this.time.now;
    const end = begin + HEAL_TIMEOUTS * 2 * electionTicks * tickMs;
    let written = false;
    while (this.violation === null && this.time.now < end) {
      const leader = this.#leader();
      if (leader !== undefined) {
        void this.clients.propose(leader, this.#random).then((done) => {
          written ||= done;
        });
      }
      await this.time.run(this.time.now + 2 * tickMs, this.#step);
      if (!written || !(await this.#allAgree())) continue;
      if (await this.#allRead()) return;
    }
    if (this.violation === null) this.violate("the cluster recovers after all faults", this.#describe());
  }

  #leader(): MemberInstance | undefined {
    return this.#instances().find((instance) => instance.core?.role === "leader" && instance.log !== null);
  }

  #instances(): MemberInstance[] {
    return [...this.members.values()].flatMap((m) => (m.alive ? [m.instance!] : []));
  }

  /** The running members that are part of the leader's configuration. */
  #currentMembers(): MemberInstance[] {
    const conf = this.#leader()?.core?.conf;
    return this.#instances().filter(
      ({ member: { raftId } }) => conf?.voters.includes(raftId) || conf?.learners.includes(raftId),
    );
  }

  async #allAgree(): Promise<boolean> {
    await this.time.run(this.time.now + 4 * this.mix.tickMs, this.#step);
    const instances = this.#currentMembers();
    const last = instances[0]?.state;
    if (last === undefined) return false;
    return instances.every(
      ({ state }) =>
        state.index >= this.states.lastAcknowledged && state.index === last.index && state.hash === last.hash,
    );
  }

  async #allRead(): Promise<boolean> {
    let passed = 0;
    const instances = this.#currentMembers().filter((instance) => instance.log !== null);
    for (const instance of instances) {
      void this.clients.read(instance).then((outcome) => {
        if (outcome === "done") passed++;
      });
    }
    await this.time.run(this.time.now + 4 * this.mix.tickMs, this.#step);
    return passed > 0 && passed === instances.length;
  }

  #describe(): string {
    return this.#instances()
      .map(({ name, core, state, log }) => {
        if (core === null || log === null) return `${name}: not open`;
        const { role, term, leader } = core;
        return `${name}: ${role} of term ${term}, leader ${leader}, log ${core.log.firstIndex}..${core.log.lastIndex}, commit ${core.log.committed}, state ${state.index}, voters ${core.conf.voters}`;
      })
      .join("; ");
  }
}

export const simulate = async (options: RunOptions): Promise<Run> => {
  const cluster = new Cluster(options);
  const { time, trace, logs, states, mix } = cluster;
  const { stackTraceLimit } = Error;
  if (!options.stacks) Error.stackTraceLimit = 0;
  const useRealCipher = mix.realCipher ? () => {} : useQuickCipher();
  const stopObserving = observeCores((core) => cluster.members.get(core.id)!.onCore(core));
  try {
    await cluster.safetyPhase(options.seconds * 1000);
    if (options.play) await options.play(cluster);
    else if (cluster.violation === null) {
      cluster.heal();
      await cluster.livenessPhase();
    }
    if (cluster.violation === null) cluster.histories.check(cluster.violate);
  } finally {
    stopObserving();
    useRealCipher();
    Error.stackTraceLimit = stackTraceLimit;
  }
  const lastEvents = trace.last(80);
  return {
    seed: options.seed,
    violation: cluster.violation,
    mix,
    simulatedMs: time.now,
    lastEvents,
    events: trace.count,
    elections: logs.elections,
    commits: logs.commits,
    acknowledged: states.acknowledged,
    hash: trace.digest(),
    checked: cluster.histories.length,
    lost: [...cluster.members.values()].filter((m) => m.lost).length,
  };
};
