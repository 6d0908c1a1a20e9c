// Injects faults: crashes, pauses, power failures, network partitions, connection resets, clock jumps, and faults that
// spare the data path.
import type { Random } from "#base/random.ts";
import { closePort, freeze, hangDisk, type Repair } from "#test-cluster/simulators/control-plane/control-faults.ts";
import type { SimNet } from "#test-cluster/simulators/control-plane/grpc.ts";
import type { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import { SimManager } from "#test-cluster/simulators/control-plane/manager.ts";
import type { World } from "#test-cluster/simulators/control-plane/world.ts";
import { between, chance, exponential, pick } from "#test-cluster/simulators/kit/draw.ts";
import { type Recurring, recurring } from "#test-cluster/simulators/kit/recurring.ts";

export type NemesisOptions = {
  readonly world: World;
  readonly net: SimNet;
  readonly random: Random;
  readonly managers: readonly SimManager[];
  readonly hosts: readonly SimHost[];
};

export class Nemesis {
  readonly #options: NemesisOptions;
  readonly #recurring: Recurring;
  readonly #repairs = new Set<() => void>();

  constructor(options: NemesisOptions) {
    this.#options = options;
    const { world, random, hosts, net } = options;
    const { mix } = world;
    this.#recurring = recurring(world.time, random);
    const { every } = this.#recurring;
    every(mix.managerCrashEvery, (draw) => {
      const manager = this.#manager(draw);
      manager?.crash("crashes");
      if (manager) this.#startLater(draw, manager, mix.managerDownMs);
    });
    every(mix.managerPauseEvery, (draw) => this.#manager(draw)?.pause(between(draw, 50, 8_000)));
    every(mix.agentCrashEvery, (draw) => {
      const host = pick(draw, hosts);
      host.crash("crashes");
      this.#startLater(draw, host, mix.agentDownMs);
    });
    every(mix.agentPauseEvery, (draw) => pick(draw, hosts).pause(between(draw, 50, 10_000)));
    every(mix.powerOffEvery, (draw) => this.#powerOff(draw, pick(draw, hosts)));
    every(mix.outageEvery, (draw) => {
      for (const host of hosts) if (chance(draw, 0.6)) this.#powerOff(draw, host);
    });
    every(mix.partitionEvery, (draw) => this.#partition(draw));
    every(mix.resetEvery, (draw) => {
      const share = pick(draw, [0.05, 0.3, 1]);
      net.reset(() => chance(draw, share));
    });
    every(mix.clockJumpEvery, (draw) => {
      pick(draw, hosts).clockMs += between(draw, -1, 1) * 60_000;
    });
    const forSomePeriods = (draw: Random, repair: Repair): void =>
      this.#repairLater(between(draw, 1, mix.controlFaultPeriods) * mix.heartbeatMs, [repair]);
    every(mix.closedPortEvery, (draw) => forSomePeriods(draw, this.#closePort(draw)));
    every(mix.freezeEvery, (draw) => forSomePeriods(draw, this.#freeze(draw)));
    every(mix.hangingDiskEvery, (draw) => {
      const manager = this.#manager(draw);
      if (manager) forSomePeriods(draw, hangDisk(world, manager));
    });
  }

  /** Ends all faults and starts everything that is down. */
  end(): void {
    const { managers, hosts, world } = this.#options;
    this.#recurring.end();
    for (const repair of [...this.#repairs]) repair();
    for (const host of hosts) host.poweredOff = false;
    for (const target of [...managers, ...hosts]) {
      if (target.alive)
        target.instance!.actor.pausedUntil = Math.min(target.instance!.actor.pausedUntil, world.time.now);
      this.#startNow(target);
    }
  }

  /** Starts a manager or host that ended for another reason than a fault. */
  startLater(target: SimManager | SimHost, ms: number): void {
    this.#options.world.time.after(ms, this.#options.world.time.world, () => this.#startNow(target));
  }

  #startLater(random: Random, target: SimManager | SimHost, meanMs: number): void {
    this.startLater(target, this.#options.world.healed ? 10 : exponential(random, meanMs));
  }

  #startNow(target: SimManager | SimHost): void {
    const host = this.#options.hosts.find(({ name }) => name === ("host" in target ? target.host : target.name))!;
    const hasLeft = target instanceof SimManager ? target.removed : target.hasLeft;
    if (!target.alive && !host.poweredOff && !hasLeft) target.start();
  }

  #manager(random: Random): SimManager | undefined {
    const alive = this.#options.managers.filter((manager) => manager.alive);
    const leader = alive.find((manager) => manager.leading);
    if (leader !== undefined && chance(random, this.#options.world.mix.aimAtLeader)) return leader;
    return alive.length === 0 ? undefined : pick(random, alive);
  }

  #repairLater(ms: number, repairs: readonly (() => void)[]): void {
    const { time } = this.#options.world;
    const repairAll = () => {
      if (!this.#repairs.delete(repairAll)) return;
      for (const repair of repairs) repair();
    };
    this.#repairs.add(repairAll);
    time.after(ms, time.world, repairAll);
  }

  #cut(from: readonly string[], to: readonly string[], bothWays: boolean, ms: number): void {
    const { links } = this.#options.world;
    const repairs: (() => void)[] = [];
    for (const a of from)
      for (const b of to) {
        if (a === b) continue;
        repairs.push(links.cut(a, b));
        if (bothWays) repairs.push(links.cut(b, a));
      }
    this.#repairLater(ms, repairs);
  }

  #closePort(random: Random): Repair {
    const { world, hosts, managers } = this.#options;
    const names = hosts.map(({ name }) => name);
    const servers = managers.filter(({ removed }) => !removed).map(({ host }) => host);
    const workers = names.filter((name) => !servers.includes(name));
    const clients = pick(random, [workers, [pick(random, names)], names.filter(() => chance(random, 0.5))]);
    return closePort(world, clients, servers, pick(random, ["both", "both", "requests", "answers"] as const));
  }

  #freeze(random: Random): Repair {
    const { world, hosts, managers } = this.#options;
    const some = <T>(items: readonly T[]): T[] => items.filter(() => chance(random, 0.6));
    return freeze(world, pick(random, [[pick(random, hosts)], some(hosts), some(managers), [...hosts, ...managers]]));
  }

  #partition(random: Random): void {
    const { world, hosts } = this.#options;
    const names = hosts.map(({ name }) => name);
    const ms = exponential(random, world.mix.partitionMs);
    const victim = pick(random, names);
    const bothWays = chance(random, 0.8);
    const side = names.filter(() => chance(random, 0.5));
    const [from, to] = pick(random, [
      [[victim], names],
      [[victim], [pick(random, names)]],
      [side, names.filter((name) => !side.includes(name))],
      [[this.#options.managers.find((m) => m.leading)?.host ?? victim], names],
    ] as const);
    world.note(`cut ${from} ${bothWays ? "-" : ">"} ${to} for ${ms.toFixed(0)} ms`);
    this.#cut(from, to, bothWays, ms);
  }

  /** Powers a host off. The others can't reach it until it is back. */
  #powerOff(random: Random, host: SimHost): void {
    const { hosts, managers, world } = this.#options;
    if (host.poweredOff) return;
    const others = hosts.map(({ name }) => name);
    const ms = exponential(random, world.mix.agentDownMs * 2);
    this.#cut([host.name], others, true, ms);
    host.poweredOff = true;
    const manager = managers.find((m) => m.host === host.name);
    manager?.crash("loses power");
    host.losePower();
    world.time.after(ms, world.time.world, () => {
      host.poweredOff = false;
      for (const target of [manager, host]) if (target !== undefined) this.#startNow(target);
    });
  }
}
