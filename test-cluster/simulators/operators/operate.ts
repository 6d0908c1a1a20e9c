// One run in which two operators look after an application with tsctl, while faults come and go. In the end they follow the
// remedies of `status`, undo what keeps the application from running, and deploy it again. The run goes on after a violation
// of the operators' rules, so that one broken guarantee does not hide the others.

import { crc32 } from "node:zlib";
import type { Random } from "#base/random.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { WITHIN_BUDGET } from "#test-cluster/simulators/control-plane/budget/rule.ts";
import { QuietCluster } from "#test-cluster/simulators/control-plane/quiet-cluster.ts";
import { KEEP_WORKING } from "#test-cluster/simulators/control-plane/working-containers.ts";
import { between, chance, fork, pick } from "#test-cluster/simulators/kit/draw.ts";
import {
  type Action,
  activate,
  allowingOpening,
  createSecret,
  deploy,
  drawAction,
  drawDataAction,
  drawTrafficAction,
} from "#test-cluster/simulators/operators/actions.ts";
import { describeChange } from "#test-cluster/simulators/operators/describe-change.ts";
import { Disk } from "#test-cluster/simulators/operators/disk.ts";
import { drawFault, type Fault } from "#test-cluster/simulators/operators/faults.ts";
import { drawOverlap, reopen } from "#test-cluster/simulators/operators/overlaps.ts";
import {
  buildAndDeploy,
  createUsers,
  drawLogin,
  drawReleaseAction,
} from "#test-cluster/simulators/operators/releases.ts";
import { FOLLOW_REMEDY, remedyIn, STATUS } from "#test-cluster/simulators/operators/remedies.ts";
import { setRepository } from "#test-cluster/simulators/operators/repository.ts";
import { OperatorRules, type Rule } from "#test-cluster/simulators/operators/rules.ts";
import { drawLayout, hasBuilds, SECRET, Shop } from "#test-cluster/simulators/operators/shop.ts";
import { type Login, type Outcome, typeCommand } from "#test-cluster/simulators/operators/terminal.ts";

export const STEPS = 10;
const OPERATORS = 2;
const LOOK_MS = 50;
/** The longest that operators may be busy with one step. */
const BUSY_MS = 300_000;
const START_MS = 3_000;
const SETTLE_MS = 60_000;
/**
 * Room for the log of a whole run. The size of a command's receipt depends on how V8 stores its numbers at the moment, so
 * smaller segments would fill at different times in two runs of one seed.
 */
export const SEGMENT_BYTES = 4 << 20;

export type Operated<R extends string = Rule> = {
  /** The first violation of each rule. */
  readonly violations: ReadonlyMap<R, string>;
  /** The commands with their exit codes, and the faults and violations between them. */
  readonly story: readonly string[];
};

export type OperateOptions = {
  /** The numbers of the steps that are left out. */
  readonly skipped?: ReadonlySet<number>;
  /** The story also has all output, and the changes of tasks and nodes. */
  readonly isVerbose?: boolean;
};

class Operation implements Operated {
  readonly violations = new Map<Rule, string>();
  readonly story: string[] = [];
  readonly #options: OperateOptions;
  readonly #seed: number;
  readonly #random: Random;
  readonly #cluster: QuietCluster;
  readonly #shop: Shop;
  readonly #rules: OperatorRules;
  readonly #movesData: boolean;
  #lastDeployment: Action;
  #commands = 0;
  #faults = 0;

  constructor(seed: number, options: OperateOptions) {
    const random = seededRandom(seed);
    const managers = pick(random, hasBuilds(seed) ? [1, 3, 3] : [1, 1, 3]);
    const reportMs = pick(random, [0, 0, 6_000]);
    const layout = drawLayout(random, seed);
    const cluster = new QuietCluster({ managers, workers: managers === 1 ? 2 : 1, segmentBytes: SEGMENT_BYTES }, seed);
    const { world, hosts, reference } = cluster;
    const shop = new Shop(world, reference.state, cluster.dir, layout);
    const rules = new OperatorRules(world, reference.state, shop, (rule, detail) => this.#violate(rule, detail));
    shop.onStart = (instance) => rules.started(instance);
    for (const host of hosts) host.workload = shop.workloadOn(host, new Disk(world, reportMs));
    reference.state.watch(({ events }) => {
      rules.committed(events);
      if (options.isVerbose) for (const line of events.flatMap(describeChange)) this.#tell(`    ${line}`);
    });
    this.#options = options;
    this.#seed = seed;
    this.#random = random;
    this.#movesData = seed % 4 === 3;
    this.#cluster = cluster;
    this.#shop = shop;
    this.#rules = rules;
    this.#lastDeployment = (layout.hasBuilds ? buildAndDeploy : deploy)(shop, "r0", "p0");
    this.#tell(JSON.stringify({ managers, reportMs, ...layout }));
    this.#look();
  }

  async run(): Promise<void> {
    const cluster = this.#cluster;
    const unhandled = (error: unknown): void => cluster.violate("no unhandled errors", String((error as Error).stack));
    process.on("unhandledRejection", unhandled);
    try {
      await this.#install();
      await this.#work();
      await this.#followRemedy();
      await this.#deployAgain();
    } catch (error) {
      if (cluster.violation === null) throw error;
      const { property, detail } = cluster.violation;
      if (property === KEEP_WORKING) this.#violate("working", detail);
      else if (property === WITHIN_BUDGET) this.#violate("budget", detail);
      else this.#violate("simulator", `${property}: ${detail}`);
    } finally {
      process.off("unhandledRejection", unhandled);
      cluster.remove();
    }
  }

  async #install(): Promise<void> {
    await this.#cluster.pass(START_MS);
    if (this.#shop.layout.hasOverlaps) this.#cluster.write(setRepository);
    if (this.#shop.layout.hasBuilds) {
      this.#cluster.write(createUsers);
      await this.#cluster.pass(START_MS);
      // With a short history, images are collected within a run.
      await this.#complete({ line: `cluster update --release-history-limit ${pick(this.#random, [3, 10])}` });
    }
    const external = this.#shop.layout.hasSecretFile ? [] : [createSecret(SECRET, "p0")];
    for (const action of [...external, this.#lastDeployment]) {
      const { code, err } = await this.#complete(action);
      if (code !== 0) this.#cluster.violate("the application starts", err);
    }
  }

  /** Each step has its own random numbers, so that it stays the same when others are left out. */
  async #work(): Promise<void> {
    const cluster = this.#cluster;
    const faultRate = pick(this.#random, [0, 0.2, 0.4]);
    for (let number = 1; number <= STEPS; number++) {
      const random = fork(this.#random);
      if (this.#options.skipped?.has(number)) continue;
      if (this.#shop.layout.hasOverlaps && chance(random, 0.6)) await this.#playOverlap(random, number);
      else if (chance(random, faultRate)) this.#inject(drawFault(random, cluster));
      else {
        await this.#until(() => this.#commands < OPERATORS);
        if (this.#shop.layout.hasBuilds && chance(random, 0.6))
          this.#begin(drawReleaseAction(random, this.#shop, number));
        else if (this.#movesData && chance(random, 0.4)) this.#begin(drawDataAction(random, this.#shop, cluster.hosts));
        else if (this.#shop.layout.followsTraffic && chance(random, 0.4))
          this.#begin(drawTrafficAction(random, this.#shop, number));
        else this.#begin(chance(random, 0.1) ? FOLLOW_REMEDY : drawAction(random, this.#shop, cluster.hosts, number));
      }
      await cluster.pass(100 + between(random, 0, pick(random, [0, 1_000, 8_000, 8_000])));
    }
    await this.#until(() => this.#commands + this.#faults === 0);
  }

  async #playOverlap(random: Random, number: number): Promise<void> {
    await this.#until(() => this.#commands < OPERATORS);
    for (const part of drawOverlap({ random, cluster: this.#cluster, shop: this.#shop }, number === 1)) {
      if (typeof part === "number") await this.#cluster.pass(part);
      else if ("line" in part) this.#begin(part);
      else this.#inject(part);
    }
  }

  async #followRemedy(): Promise<void> {
    await this.#cluster.pass(SETTLE_MS);
    const status = await this.#complete(STATUS);
    this.#rules.checkFindings(status);
    const remedy = remedyIn(status);
    if (remedy === undefined) return;
    const refusal = await this.#refusalOf(remedy);
    if (refusal !== undefined) this.#violate("remedy", `${remedy.line}: ${refusal}`);
  }

  /** Runs a command, and returns its error if it has failed without a change. */
  async #refusalOf(action: Action): Promise<string | undefined> {
    const { state } = this.#cluster.reference;
    const before = state.index;
    const { code, err } = await this.#complete(action);
    return code !== 0 && state.index === before ? err.trim() : undefined;
  }

  async #deployAgain(): Promise<void> {
    const repairs = [...this.#cluster.hosts.map(activate), { line: "service rm large" }];
    for (const { volume } of this.#cluster.reference.state.all("loss"))
      repairs.push({ line: `volume accept-loss ${volume}` });
    if (this.#shop.layout.hasOverlaps) repairs.push(...this.#cluster.hosts.map(reopen));
    for (const action of repairs) await this.#complete(action);
    // Later commands mostly replace a failed migration, so some runs end with one.
    if (chance(this.#random, 0.25))
      await this.#complete({ ...deploy(this.#shop, "last", "p0"), breaksMigration: true });
    const { line, signal, breaksMigration, next, ...repeated } = this.#lastDeployment;
    // Up to six slow replicas are replaced one after the other.
    const patience = this.#shop.layout.startMs > 0 ? " --timeout 90s" : "";
    const { code, err } = await this.#complete({ ...repeated, line: line + patience });
    if (code !== 0) this.#violate("repeated", err.trim().split("\n").at(-1)!);
  }

  #inject({ text, ms, begin, reaction }: Fault): void {
    const { time } = this.#cluster;
    this.#faults++;
    this.#tell(`FAULT for ${(ms / 1_000).toFixed(1)} s: ${text}`);
    const repair = begin();
    const healed = this.#rules.faultBegan();
    const end = (): void => {
      repair();
      healed();
      this.#faults--;
    };
    const react = (action: Action): void =>
      this.#begin(action, ({ code }) => {
        const isMember = this.#cluster.reference.state.get("node", action.removes!.nodeId) !== undefined;
        if (code !== 0 && isMember) time.after(5_000, time.world, () => react(action));
        else end();
      });
    time.after(ms, time.world, () => (reaction?.removes?.poweredOff ? react(reaction) : end()));
  }

  #begin(action: Action, onEnd?: (outcome: Outcome) => void): void {
    const { world, net } = this.#cluster;
    const { line, remark, signal, breaksMigration } = action;
    const running = this.#rules.begin(action);
    this.#commands++;
    if (breaksMigration) this.#shop.isMigrationBroken = true;
    if (action.deploys?.endsWith("-bad") === false) this.#lastDeployment = action;
    const login = this.#loginFor(action);
    const logEnd = this.#shop.commands.begin(action);
    const remarks = [
      remark,
      login.host !== "m1" && `on ${login.host}`,
      login.token,
      signal?.name,
      breaksMigration && "migrations fail meanwhile",
    ].filter(Boolean);
    this.#tell(`tsctl ${line.replace(/ +/g, " ")}${remarks.length > 0 ? `  # ${remarks.join(", ")}` : ""}`);
    typeCommand(world, net, login, action, (outcome) => {
      const { code, out, err } = outcome;
      logEnd(outcome);
      this.#commands--;
      if (breaksMigration) this.#shop.isMigrationBroken = false;
      const output = this.#options.isVerbose ? `\n${out}${err}`.trimEnd() : err.trim().split("\n").at(-1);
      this.#tell(`exit code ${code} of ${line.split(" ", 2).join(" ")} ${output}`);
      this.#rules.end(running, outcome);
      const allowing = allowingOpening(action, outcome);
      if (allowing !== undefined) return this.#begin(allowing, onEnd);
      onEnd?.(outcome);
      const next = action.next?.(outcome);
      if (next !== undefined) this.#begin(next);
    });
  }

  /** Depends only on the seed and the command, so that it stays the same when steps are left out. */
  #loginFor(action: Action): Login {
    if (!this.#shop.layout.hasBuilds) return { host: "m1" };
    const random = seededRandom(crc32(`${action.line} ${action.remark}`, this.#seed));
    return drawLogin(
      random,
      this.#cluster.managers.map(({ host }) => host),
      action,
    );
  }

  async #complete(action: Action): Promise<Outcome> {
    const { promise, resolve } = Promise.withResolvers<Outcome>();
    this.#begin(action, resolve);
    await this.#until(() => this.#commands === 0);
    return promise;
  }

  async #until(isReached: () => boolean): Promise<void> {
    const cluster = this.#cluster;
    for (const deadline = cluster.time.now + BUSY_MS; !isReached(); await cluster.pass(100))
      if (cluster.time.now > deadline) cluster.violate("commands end", `${this.#commands} still run`);
  }

  #look(): void {
    const { time } = this.#cluster;
    this.#rules.look();
    time.after(LOOK_MS, time.world, () => this.#look());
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

export const operate = async (seed: number, options: OperateOptions = {}): Promise<Operated> => {
  const operation = new Operation(seed, options);
  await operation.run();
  return { violations: operation.violations, story: operation.story };
};
