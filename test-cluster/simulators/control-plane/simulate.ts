// One run of the simulator: a whole cluster with the faults that its seed draws, followed by a phase without faults.
// All randomness comes from the seed, so the same seed produces the same trace, byte for byte.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { registerNode } from "#control-plane/operations/index.ts";
import type { StateMachine } from "#control-plane/store/log/log.ts";
import type { Peer } from "#control-plane/store/log/raft/peers.ts";
import { Assignments_Kind, ManagerMessage } from "#proto/gen/dispatcher.ts";
import { NodeRole } from "#proto/gen/types.ts";
import { Causes } from "#test-cluster/simulators/control-plane/budget/causes.ts";
import { Decisions } from "#test-cluster/simulators/control-plane/budget/decisions.ts";
import { BudgetRule } from "#test-cluster/simulators/control-plane/budget/rule.ts";
import { desiredStateDifferences } from "#test-cluster/simulators/control-plane/desired-state.ts";
import { Excuses } from "#test-cluster/simulators/control-plane/excuses.ts";
import { FailureDetectionCheck } from "#test-cluster/simulators/control-plane/failure-detection.ts";
import { drawFaultMix, type FaultMix } from "#test-cluster/simulators/control-plane/fault-mix.ts";
import { SimNet } from "#test-cluster/simulators/control-plane/grpc.ts";
import { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import { HostRules } from "#test-cluster/simulators/control-plane/host-rules.ts";
import { Links } from "#test-cluster/simulators/control-plane/links.ts";
import {
  type ManagerEnvironment,
  type ManagerInstance,
  managerAddress,
  SimManager,
} from "#test-cluster/simulators/control-plane/manager.ts";
import { Nemesis } from "#test-cluster/simulators/control-plane/nemesis.ts";
import type { RaftEnd } from "#test-cluster/simulators/control-plane/raft-transport.ts";
import { Reference } from "#test-cluster/simulators/control-plane/reference.ts";
import { Roles } from "#test-cluster/simulators/control-plane/roles.ts";
import { SentViews } from "#test-cluster/simulators/control-plane/sent-views.ts";
import { StateRules } from "#test-cluster/simulators/control-plane/state-rules.ts";
import { Users } from "#test-cluster/simulators/control-plane/users.ts";
import { startWatcher, type Watcher } from "#test-cluster/simulators/control-plane/watchers.ts";
import { WorkingContainers } from "#test-cluster/simulators/control-plane/working-containers.ts";
import type { World } from "#test-cluster/simulators/control-plane/world.ts";
import { chance, fork } from "#test-cluster/simulators/kit/draw.ts";
import { recurring } from "#test-cluster/simulators/kit/recurring.ts";
import { Trace } from "#test-cluster/simulators/kit/trace.ts";
import { VirtualTime } from "#test-cluster/simulators/kit/virtual-time.ts";

export type Run = {
  readonly seed: number;
  readonly violation: { readonly property: string; readonly detail: string } | null;
  readonly mix: FaultMix;
  /** A hash over the trace. Equal for equal seeds. */
  readonly hash: string;
  readonly simulatedMs: number;
  readonly lastEvents: readonly string[];
  readonly events: number;
  readonly commits: number;
  readonly acknowledged: number;
  readonly refused: number;
  readonly starts: number;
  readonly viewsCompared: number;
  /** The number of managers added or removed. */
  readonly roleChanges: number;
};

export type RunOptions = {
  readonly seed: number;
  /** The simulated duration of the phase with faults. */
  readonly seconds: number;
  /** Overrides parts of the fault mix that the seed draws. */
  readonly faults?: Partial<FaultMix>;
  /** Called with each event as a line of text. */
  readonly onEvent?: (line: string) => void;
};

/** The time in which the cluster must reach its desired state after the faults end. */
const RECOVERY_MS = 240_000;
const CHECK_MS = 1_000;
const REJOIN_MS = 500;
const VIEWS_EVERY_MS = 300;
const SESSION = "/tswarm.v1.Dispatcher/Session";

export class Simulation {
  readonly time = new VirtualTime((property, detail) => this.violate(property, detail));
  readonly trace: Trace;
  readonly world: World;
  readonly managers: SimManager[] = [];
  readonly hosts: SimHost[];
  readonly reference: Reference;
  readonly rules: StateRules;
  readonly hostRules: HostRules;
  readonly excuses: Excuses;
  readonly working: WorkingContainers;
  readonly sent: SentViews;
  readonly net: SimNet;
  readonly users: Users;
  readonly roles: Roles;
  readonly nemesis: Nemesis;
  readonly watchers: Watcher[] = [];
  violation: Run["violation"] = null;
  commits = 0;
  starts = 0;
  viewsCompared = 0;
  readonly #dir: string;
  readonly #recurring: ReturnType<typeof recurring>;
  #rejoined = 0;

  constructor({ seed, faults, onEvent }: RunOptions, dir: string) {
    const { time } = this;
    const trace = new Trace(onEvent);
    this.trace = trace;
    this.#dir = dir;
    const random = seededRandom(seed);
    const mix = { ...drawFaultMix(fork(random)), ...faults };
    const note = (text: string): void => trace.note(time.now, text);
    const links = new Links(time, fork(random), mix);
    this.world = {
      time,
      trace,
      random: fork(random),
      mix,
      links,
      snapshots: [],
      healed: false,
      note,
      violate: this.violate,
    };
    this.rules = undefined as unknown as StateRules;
    const decisions = new Decisions();
    this.reference = new Reference((commit) => {
      this.commits++;
      this.rules.committed(commit);
      const decision = decisions.committed(commit);
      causes.committed(commit);
      budget.committed(commit, decision);
      this.excuses.committed(decision);
      this.working.committed(commit.batch.events);
      note(`${commit.batch.index}: ${this.reference.history.get(commit.batch.index)?.join(", ") ?? "records"}`);
    }, this.violate);
    this.rules = new StateRules(this.reference.state, this.violate);
    this.hostRules = new HostRules(this.reference, this.rules, this.violate);
    this.sent = new SentViews(this.world, (end) => this.#instances().find(({ actor }) => actor === end.listener.actor));
    const losses = fork(random);
    this.net = new SimNet({
      time,
      links,
      random: fork(random),
      loses: (path, bytes) =>
        path === SESSION && !this.world.healed && chance(losses, mix.lossRate) && isIncrement(bytes),
      onServerMessage: (path, end, bytes) => {
        if (path === SESSION) this.sent.message(end, bytes);
      },
    });
    const names = [
      ...Array.from({ length: mix.managers }, (_, i) => `m${i + 1}`),
      ...Array.from({ length: mix.workers }, (_, i) => `w${i + 1}`),
    ];
    const peers: Peer[] = names
      .slice(0, mix.managers)
      .map((name, i) => ({ raftId: i + 1, nodeId: `node-${name}`, addr: managerAddress(name) }));
    this.hosts = names.map(
      (name) =>
        new SimHost(
          this.world,
          this.net,
          {
            attached: (host, task) => this.hostRules.attached(host, task),
            starting: (host, id) => {
              this.starts++;
              this.working.starting(host, id);
              this.hostRules.starting(host, id);
            },
            stopping: (host, id) => this.working.stopping(host, id),
            viewReceived: (host, view) => {
              this.sent.received(host.nodeId, view);
              this.working.viewReceived(host, view);
            },
            viewApplied: (host, view) => this.hostRules.viewApplied(host, view),
            reported: (host, id, status) => this.hostRules.reported(host, id, status),
          },
          {
            name,
            nodeId: `node-${name}`,
            dir: this.#dir,
            hosts: () => this.hosts,
            managers: peers.map(({ addr }) => addr),
            onLeft: (host) => {
              this.roles.drop(host);
              this.#rejoinLater(host);
            },
          },
        ),
    );
    this.hostRules.hosts.push(...this.hosts);
    const causes = new Causes(this.hosts);
    const budget = new BudgetRule(this.reference.state, causes, this.violate);
    this.excuses = new Excuses(this.world, this.reference.state, this.hosts, causes);
    this.working = new WorkingContainers(this.world, this.reference.state, this.excuses);
    const ends = new Map<number, RaftEnd>();
    const firstNodes = this.hosts.map(({ name, nodeId, address }) => ({
      id: nodeId,
      hostname: name,
      addr: address,
      role: name.startsWith("m") ? NodeRole.MANAGER : NodeRole.WORKER,
    }));
    const surroundings: ManagerEnvironment = {
      world: this.world,
      net: this.net,
      ends,
      decisions,
      firstNodes,
      watch: (instance, machine) => this.#observe(instance, machine),
    };
    for (const { raftId, nodeId } of peers)
      this.managers.push(
        new SimManager(raftId, names[raftId - 1]!, nodeId, { kind: "bootstrap", members: peers }, surroundings),
      );
    this.roles = new Roles({
      world: this.world,
      hosts: this.hosts,
      managers: this.managers,
      createManager: (host, raftId, beginning) =>
        new SimManager(raftId, host.name, host.nodeId, beginning, surroundings),
    });
    for (const process of [...this.managers, ...this.hosts]) process.start();
    const shared = { world: this.world, net: this.net, managers: this.managers };
    const { reference, rules, excuses } = this;
    this.users = new Users({ ...shared, random: fork(random), reference, rules, excuses });
    this.nemesis = new Nemesis({ ...shared, random: fork(random), hosts: this.hosts });
    for (let i = 0; i < mix.watchers; i++)
      this.watchers.push(
        startWatcher(this.world, this.net, this.reference, this.managers, `watcher${i}`, fork(random)),
      );
    const silence = new FailureDetectionCheck(this.world, this.reference, this.hosts, this.managers);
    this.#recurring = recurring(time, fork(random));
    this.#recurring.every(mix.operationEvery, () => {
      if (!this.world.healed) this.users.runRandomOperation();
    });
    this.#recurring.every(mix.roleEvery, () => {
      if (!this.world.healed) this.users.changeRole();
    });
    this.#recurring.every(VIEWS_EVERY_MS, () => {
      this.viewsCompared += this.sent.check();
      silence.check();
      this.excuses.lookAtLinks();
    });
  }

  violate = (property: string, detail: string): void => {
    if (this.violation !== null) return;
    this.violation = { property, detail };
    this.trace.note(this.time.now, `VIOLATED ${property}: ${detail}`);
  };

  #instances(): ManagerInstance[] {
    return this.managers.flatMap(({ instance }) => (instance === undefined ? [] : [instance]));
  }

  #observe(instance: ManagerInstance, machine: StateMachine): StateMachine {
    return {
      apply: (entries) => {
        machine.apply(entries);
        const { actor } = instance;
        for (const entry of entries) this.reference.applied(actor.name, entry);
        const changes = entries.reduce((sum, { index }) => sum + (this.reference.history.get(index)?.length ?? 0), 0);
        if (!this.world.healed)
          actor.pausedUntil = Math.max(actor.pausedUntil, this.time.now) + changes * this.world.mix.changeMs;
        this.sent.applied(instance);
      },
      restore: async (snapshot) => {
        await machine.restore(snapshot);
        this.trace.note(this.time.now, `${instance.actor.name} restores ${snapshot.index}`);
        this.sent.applied(instance);
      },
      snapshot: () => machine.snapshot(),
    };
  }

  /** Same as a join: the leader registers the host as a new node. */
  #rejoinLater(host: SimHost): void {
    const { time } = this;
    const nodeId = `node-${host.name}-${++this.#rejoined}`;
    let joined = false;
    const attempt = (): void => {
      if (joined) return;
      // Try again in case the leader dies before it answers.
      time.after(4 * REJOIN_MS, time.world, attempt);
      const leader = this.managers.find((manager) => manager.leading);
      if (leader === undefined || host.poweredOff) return;
      const { actor, replicated, log } = leader.instance!;
      const node = { id: nodeId, hostname: host.name, role: NodeRole.WORKER, addr: host.address };
      const done = (): void => {
        if (joined) return;
        joined = true;
        host.joined(
          nodeId,
          log!.status().members.map(({ addr }) => addr),
        );
        this.nemesis.startLater(host, 1);
      };
      time.after(1, actor, () => {
        replicated
          .write((tx, ctx) => void registerNode(tx, ctx, node))
          .then(
            () => time.after(1, time.world, done),
            () => {},
          );
      });
    };
    time.after(REJOIN_MS, time.world, attempt);
  }

  #step = (): boolean => this.violation !== null;

  async faultPhase(ms: number): Promise<void> {
    await this.time.run(ms, this.#step);
  }

  async recoveryPhase(): Promise<void> {
    const { time, world } = this;
    this.trace.note(time.now, "faults end");
    world.healed = true;
    this.nemesis.end();
    // An agent notices a lost message only when the next one arrives, and after the last change there is none. Real TCP
    // loses no messages, so start new sessions.
    if (world.mix.lossRate > 0) this.net.reset(() => true);
    const end = time.now + RECOVERY_MS;
    let missed: string[] = [];
    for (let i = 0; this.violation === null && time.now < end; i++) {
      if (i % 20 === 0) {
        this.roles.updateStrandedHosts();
        this.users.tidyUp(this.hosts.map(({ nodeId }) => nodeId));
      }
      await time.run(time.now + CHECK_MS, this.#step);
      if (this.violation !== null) return;
      missed = desiredStateDifferences({
        state: this.reference.state,
        hosts: this.hosts,
        managers: this.managers,
        nowMs: time.now,
      });
      if (missed.length === 0) break;
    }
    this.users.checkRefused();
    if (missed.length > 0) this.violate("the cluster reaches its desired state", missed.slice(0, 4).join("; "));
    await this.#checkWatchers();
  }

  async #checkWatchers(): Promise<void> {
    // A commit during the wait may still be on its way.
    const last = Math.max(...this.reference.history.keys());
    await this.time.run(this.time.now + CHECK_MS, this.#step);
    for (const watcher of this.watchers)
      if (this.violation === null && watcher.seen() < last)
        this.violate("a watcher catches up", `up to ${watcher.seen()} of ${last}`);
  }

  result(seed: number): Run {
    const { trace, violation, commits, starts, viewsCompared } = this;
    const { acknowledged, refused } = this.users;
    const lastEvents = trace.last(100);
    return {
      seed,
      violation,
      mix: this.world.mix,
      simulatedMs: this.time.now,
      lastEvents,
      events: trace.count,
      commits,
      acknowledged,
      refused,
      starts,
      viewsCompared,
      hash: trace.digest(),
      roleChanges: this.roles.changes,
    };
  }
}

const isIncrement = (bytes: Buffer): boolean => {
  const { message } = ManagerMessage.decode(bytes);
  return message?.$case === "assignments" && message.value.kind === Assignments_Kind.INCREMENTAL;
};

export const simulate = async (options: RunOptions): Promise<Run> => {
  const dir = mkdtempSync(join(tmpdir(), "control-sim-"));
  let run: Simulation | undefined;
  const unhandled = (error: unknown): void =>
    run?.violate("no unhandled errors", error instanceof Error ? (error.stack ?? error.message) : String(error));
  process.on("unhandledRejection", unhandled);
  try {
    run = new Simulation(options, dir);
    await run.faultPhase(options.seconds * 1000);
    if (run.violation === null) await run.recoveryPhase();
    return run.result(options.seed);
  } finally {
    process.off("unhandledRejection", unhandled);
    rmSync(dir, { recursive: true, force: true });
  }
};
