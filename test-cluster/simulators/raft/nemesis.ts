// Injects faults at random times. Each kind of fault has its own random generator.
import type { Random } from "#base/random.ts";
import { between, chance, exponential, fork, pick } from "#test-cluster/simulators/kit/draw.ts";
import { type Recurring, recurring } from "#test-cluster/simulators/kit/recurring.ts";
import type { Trace } from "#test-cluster/simulators/kit/trace.ts";
import type { VirtualTime } from "#test-cluster/simulators/kit/virtual-time.ts";
import type { FaultMix } from "#test-cluster/simulators/raft/fault-mix.ts";
import type { SimMember } from "#test-cluster/simulators/raft/member.ts";
import type { Network } from "#test-cluster/simulators/raft/network.ts";
import { linksCutBy, PARTITIONS } from "#test-cluster/simulators/raft/partitions.ts";

export type NemesisOptions = {
  readonly time: VirtualTime;
  readonly trace: Trace;
  readonly random: Random;
  readonly mix: FaultMix;
  readonly members: ReadonlyMap<number, SimMember>;
  readonly network: Network;
};

export class Nemesis {
  #options: NemesisOptions;
  #recurring: Recurring;

  constructor(options: NemesisOptions) {
    this.#options = options;
    const { mix, time, members } = options;
    this.#recurring = recurring(time, options.random);
    this.#recurring.every(mix.partitionEvery, (random) => this.#partition(random));
    this.#recurring.every(mix.crashEvery, (random) => this.#crash(random));
    this.#recurring.every(mix.pauseEvery, (random) => this.#victim(random)?.pause(exponential(random, mix.faultMs)));
    this.#recurring.every(mix.hangUpEvery, (random) => {
      const victim = this.#victim(random);
      if (victim !== undefined) options.network.hangUp(victim.raftId);
    });
    const random = fork(options.random);
    for (const member of mix.crashAtStart ? members.values() : []) member.crashAfterSteps(random.int(40));
    this.#recurring.every(mix.diskFaultEvery, (random) => this.#victim(random)?.failNextSync());
    this.#recurring.every(mix.fullEvery, (random) =>
      this.#victim(random)?.fillDisk(exponential(random, 2 * mix.faultMs)),
    );
    this.#recurring.every(mix.keyEvery, (random) => this.#victim(random)?.rotateKey());
    this.#recurring.every(mix.clockEvery, (random) => this.#victim(random)?.changeClock(random));
    // Only one of the initial members ever loses data, so that a majority always has everything.
    const rotting = 1 + random.int(mix.members);
    this.#recurring.every(mix.members < 3 ? 0 : mix.rotEvery, (random) => members.get(rotting)?.rot(random));
  }

  end(): void {
    this.#recurring.end();
  }

  #victim(random: Random): SimMember | undefined {
    const alive = [...this.#options.members.values()].filter((m) => m.alive);
    const leader = alive.find((m) => m.instance!.core?.role === "leader");
    if (chance(random, this.#options.mix.aimAtLeader) && leader !== undefined) return leader;
    return alive.length === 0 ? undefined : pick(random, alive);
  }

  /** Crashes a member immediately or at one of its next steps. `Cluster` restarts it after `downMs`. */
  #crash(random: Random): void {
    const victim = this.#victim(random);
    if (chance(random, 0.6)) victim?.crashAfterSteps(random.int(60));
    else victim?.crash("crashes");
    // A power failure crashes all members.
    if (chance(random, 0.05)) for (const m of this.#options.members.values()) m.crash("crashes with all others");
  }

  #partition(random: Random): void {
    const { time, trace, network, mix, members } = this.#options;
    const ids = [...members.values()].filter((m) => !m.removed).map((m) => m.raftId);
    const victim = this.#victim(random)?.raftId ?? ids[0]!;
    const kind = pick(random, PARTITIONS);
    const isCut = linksCutBy(kind, ids, victim, random);
    const ms = exponential(random, mix.faultMs) * between(random, 0.5, 1.5);
    trace.note(time.now, `partition ${kind} around ${victim} for ${ms.toFixed(0)} ms`);
    const repairs: (() => void)[] = [];
    for (const from of ids) {
      for (const to of ids) if (from !== to && isCut(from, to)) repairs.push(network.cut(from, to));
    }
    time.after(ms, time.world, () => {
      for (const repair of repairs) repair();
    });
  }
}
