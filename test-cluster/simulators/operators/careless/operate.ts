// One run in which an operator who reads no warning looks after a database, while faults come and go and hosts are lost. In
// the end the operator accepts the losses, activates all nodes, and deploys the file again.

import type { Random } from "#base/random.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { NodeAvailability, NodeState } from "#proto/gen/types.ts";
import type { SimHost, Workload } from "#test-cluster/simulators/control-plane/host.ts";
import { QuietCluster } from "#test-cluster/simulators/control-plane/quiet-cluster.ts";
import { between, chance, fork, pick } from "#test-cluster/simulators/kit/draw.ts";
import { WAIT } from "#test-cluster/simulators/operators/actions.ts";
import { activate, type Command, deploy, drawCommands } from "#test-cluster/simulators/operators/careless/actions.ts";
import {
  addImages,
  drawLayout,
  isDatabase,
  type Layout,
  NAMES,
  STACK,
  TARGET,
  WEB,
  WEB_REPLICAS,
} from "#test-cluster/simulators/operators/careless/app.ts";
import { type Rule, WriteRules } from "#test-cluster/simulators/operators/careless/rules.ts";
import { describeChange } from "#test-cluster/simulators/operators/describe-change.ts";
import { Disk } from "#test-cluster/simulators/operators/disk.ts";
import { drawFault } from "#test-cluster/simulators/operators/faults.ts";
import { type Operated, type OperateOptions, SEGMENT_BYTES } from "#test-cluster/simulators/operators/operate.ts";
import { createRepository } from "#test-cluster/simulators/operators/repository.ts";
import { type Outcome, typeCommand } from "#test-cluster/simulators/operators/terminal.ts";
import { serveVolumes } from "#test-cluster/simulators/operators/volume-streams.ts";

export const STEPS = 10;
const START_MS = 3_000;
const WRITE_MS = 2_000;
/** The longest that a command, a fault or the detection of a lost node may take. */
const BUSY_MS = 300_000;
/** After this time without faults, all agents have their sessions again. */
const CALM_MS = 15_000;
/** From the loss of a host until its tasks without data run elsewhere. Its node is down only after 10 s or more. */
const REPLACED_MS = 9_000;

class Operation implements Operated<Rule> {
  readonly violations = new Map<Rule, string>();
  readonly story: string[] = [];
  readonly #options: OperateOptions;
  readonly #random: Random;
  readonly #cluster: QuietCluster;
  readonly #layout: Layout;
  readonly #disks = new Map<SimHost, Disk>();
  readonly #rules: WriteRules;
  /** Of the database in the operator's file. */
  #name: string = NAMES[0];
  #faults = 0;

  constructor(seed: number, options: OperateOptions) {
    const random = seededRandom(seed);
    const reportMs = pick(random, [0, 0, 6_000]);
    const cluster = new QuietCluster({ managers: 1, workers: 3, segmentBytes: SEGMENT_BYTES }, seed);
    const { state } = cluster.reference;
    this.#options = options;
    this.#random = random;
    this.#cluster = cluster;
    this.#layout = drawLayout(random, seed);
    this.#rules = new WriteRules(state, this.#layout, this.#disks, (rule, detail) => this.#violate(rule, detail));
    for (const host of cluster.hosts) {
      addImages(host);
      host.workload = this.#workloadOn(host, new Disk(cluster.world, reportMs));
    }
    state.watch(({ events }) => {
      this.#rules.committed(events);
      if (options.isVerbose) for (const line of events.flatMap(describeChange)) this.#tell(`    ${line}`);
    });
    this.#tell(JSON.stringify({ reportMs, ...this.#layout }));
  }

  async run(): Promise<void> {
    const cluster = this.#cluster;
    const unhandled = (error: unknown): void => cluster.violate("no unhandled errors", String((error as Error).stack));
    process.on("unhandledRejection", unhandled);
    try {
      await cluster.pass(START_MS);
      const { code, err } = await this.#type(deploy(this.#layout, this.#name, "r0"));
      if (code !== 0) cluster.violate("the application starts", err);
      await this.#work();
      await this.#repair();
    } catch (error) {
      if (cluster.violation === null) throw error;
      this.#violate("simulator", `${cluster.violation.property}: ${cluster.violation.detail}`);
    } finally {
      process.off("unhandledRejection", unhandled);
      cluster.remove();
    }
  }

  #workloadOn(host: SimHost, disk: Disk): Workload {
    const { time, world } = this.#cluster;
    const repository = createRepository(world, () => []);
    this.#disks.set(host, disk);
    return {
      serve: (...call) => void serveVolumes({ disk, repository }, ...call),
      volumes: disk.describe,
      useVolumes: disk.use,
      reportMs: disk.reportMs,
      writeFiles: () => {},
      run: (task) => {
        if (!isDatabase(task)) return;
        const writer = { host, disk, task, place: disk.placeOf(task.id, TARGET) };
        const container = host.containers.get(task.id);
        const write = (): void => {
          if (host.containers.get(task.id) !== container || !host.runs(task.id)) return;
          this.#rules.write(writer);
          time.after(WRITE_MS, time.world, write);
        };
        this.#rules.started(writer);
        write();
      },
    };
  }

  /** Each step has its own random numbers, so that it stays the same when others are left out. */
  async #work(): Promise<void> {
    const faultRate = pick(this.#random, [0, 0.15, 0.3]);
    for (let number = 1; number <= STEPS; number++) {
      const random = fork(this.#random);
      if (this.#options.skipped?.has(number)) continue;
      if (chance(random, faultRate)) this.#inject(random);
      else if (chance(random, 0.12)) await this.#loseHost(random, `r${number}`);
      else await this.#typeStep(random, `r${number}`);
      await this.#cluster.pass(100 + between(random, 0, pick(random, [0, 1_000, 8_000])));
    }
  }

  async #typeStep(random: Random, release: string): Promise<void> {
    const situation = {
      layout: this.#layout,
      name: this.#name,
      nodes: this.#cluster.hosts.map(({ name }) => name),
      busyNodes: this.#busyHosts().map(({ name }) => name),
      volumes: [...this.#disks.values()].flatMap(({ volumes }) => [...volumes.keys()]),
    };
    for (const command of drawCommands(random, situation, release)) await this.#type(command);
  }

  /** The faults in which somebody removes a node use --force. */
  #inject(random: Random): void {
    const { time } = this.#cluster;
    const { text, ms, begin, reaction } = drawFault(random, this.#cluster);
    if (reaction !== undefined) return;
    this.#faults++;
    this.#tell(`FAULT for ${(ms / 1_000).toFixed(1)} s: ${text}`);
    const repair = begin();
    time.after(ms, time.world, () => {
      repair();
      this.#faults--;
    });
  }

  /** A worker loses its power, and is mostly removed. It returns with its disk, or is replaced by one with an empty disk. */
  async #loseHost(random: Random, release: string): Promise<void> {
    const cluster = this.#cluster;
    await this.#untilCalm();
    const workers = cluster.hosts.slice(cluster.managers.length).filter(({ poweredOff }) => !poweredOff);
    const host = pick(random, [
      ...workers,
      ...this.#busyHosts().flatMap((busy) => (workers.includes(busy) ? [busy, busy, busy] : [])),
    ]);
    const hadWeb = cluster.running(WEB).length === WEB_REPLICAS;
    this.#tell(`FAULT: ${host.name} has no power`);
    const powerOn = cluster.powerOff(host.name);
    await cluster.pass(REPLACED_MS);
    if (hadWeb) this.#checkWeb(host);
    if (chance(random, 0.3)) await this.#typeStep(random, release);
    await this.#until(() => cluster.reference.state.get("node", host.nodeId)?.status?.state === NodeState.NODE_DOWN);
    const isRemoved = chance(random, 0.75) && (await this.#type({ line: `node rm ${host.name}` })).code === 0;
    await cluster.pass(START_MS);
    if (chance(random, 0.5)) await this.#typeStep(random, release);
    if (chance(random, 0.3)) await this.#acceptLosses();
    // Three replicas need three nodes.
    if (isRemoved && workers.length === cluster.hosts.length - 1 && host.name !== "w1" && chance(random, 0.6)) return;
    this.#tell(`${host.name} has power again`);
    powerOn();
  }

  #checkWeb(lost: SimHost): void {
    const cluster = this.#cluster;
    const takesTasks = ({ nodeId, poweredOff }: SimHost): boolean =>
      !poweredOff && cluster.reference.state.get("node", nodeId)?.spec?.availability === NodeAvailability.ACTIVE;
    if (cluster.hosts.some(takesTasks) && cluster.running(WEB).length < WEB_REPLICAS)
      this.#violate("mobile", `${WEB} still lacks a replica ${REPLACED_MS / 1_000} s after the loss of ${lost.name}`);
  }

  async #acceptLosses(): Promise<void> {
    for (const volume of this.#rules.lostVolumes()) {
      this.#rules.acceptLoss(volume);
      await this.#type({ line: `volume accept-loss ${volume}` });
    }
  }

  /** Otherwise a cluster that starts nothing would keep all rules. */
  async #repair(): Promise<void> {
    const cluster = this.#cluster;
    await this.#untilCalm();
    await this.#acceptLosses();
    for (const { name, poweredOff } of cluster.hosts) if (!poweredOff) await this.#type(activate(name));
    const { code, err } = await this.#type(deploy(this.#layout, this.#name, "last", `${WAIT} --prune`));
    if (code !== 0) this.#violate("repaired", err.trim().split("\n").at(-1)!);
  }

  #busyHosts(): SimHost[] {
    const busy = this.#cluster.running().filter(isDatabase);
    return this.#cluster.hosts.filter((host) => busy.some(({ id }) => host.runs(id)));
  }

  async #type(command: Command): Promise<Outcome> {
    const { world, net, reference } = this.#cluster;
    const line = command.line.replace(/ +/g, " ");
    this.#tell(`tsctl ${line}${command.remark ? `  # ${command.remark}` : ""}`);
    const outcomes: Outcome[] = [];
    typeCommand(world, net, { host: "m1" }, command, (outcome) => outcomes.push(outcome));
    await this.#until(() => outcomes.length > 0);
    const { code, out, err } = outcomes[0]!;
    const output = this.#options.isVerbose ? `\n${out}${err}`.trimEnd() : err.trim().split("\n").at(-1);
    this.#tell(`exit code ${code} of ${line.split(" ", 2).join(" ")} ${output}`);
    this.#rules.checkDisks();
    // The file follows the renames that were accepted, and the rollbacks.
    const exists = (name: string): boolean =>
      reference.state.serviceByName(`${STACK}_${name}`)?.pendingDelete === false;
    this.#name = NAMES.find((name) => name !== this.#name && exists(name)) ?? this.#name;
    return outcomes[0]!;
  }

  async #untilCalm(): Promise<void> {
    await this.#until(() => this.#faults === 0);
    await this.#cluster.pass(CALM_MS);
  }

  async #until(isReached: () => boolean): Promise<void> {
    const cluster = this.#cluster;
    for (const deadline = cluster.time.now + BUSY_MS; !isReached(); await cluster.pass(100))
      if (cluster.time.now > deadline) cluster.violate("steps end", this.story.at(-1)!);
  }

  #tell(text: string): void {
    this.story.push(`${(this.#cluster.time.now / 1_000).toFixed(1).padStart(6)} ${text}`);
  }

  #violate(rule: Rule, detail: string): void {
    if (this.violations.has(rule)) return;
    this.violations.set(rule, detail);
    this.#tell(`VIOLATED ${rule}: ${detail}`);
  }
}

export const operate = async (seed: number, options: OperateOptions = {}): Promise<Operated<Rule>> => {
  const operation = new Operation(seed, options);
  await operation.run();
  return { violations: operation.violations, story: operation.story };
};
