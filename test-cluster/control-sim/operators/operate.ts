// One run in which two operators look after an application with tsctl. In the end they undo what keeps it from running, and
// deploy it again. The run goes on after a violation, so that one broken guarantee does not hide the others.
import { seededRandom } from "#base/random.ts";
import { type Action, activate, deploy, drawAction } from "#test-cluster/control-sim/operators/actions.ts";
import { OperatorRules, type Rule } from "#test-cluster/control-sim/operators/rules.ts";
import { SECRET, Shop } from "#test-cluster/control-sim/operators/shop.ts";
import { type Outcome, typeCommand } from "#test-cluster/control-sim/operators/terminal.ts";
import { QuietCluster } from "#test-cluster/control-sim/quiet-cluster.ts";
import { between, pick } from "#test-cluster/sim-kit/draw.ts";

const ACTIONS = 10;
const OPERATORS = 2;
const LOOK_MS = 50;
const COMMAND_MS = 120_000;
const START_MS = 3_000;
const SETTLE_MS = 60_000;

export type Operated = {
  /** The first violation of each rule. */
  readonly violations: ReadonlyMap<Rule, string>;
  /** The commands with their exit codes, and the violations between them. */
  readonly story: readonly string[];
};

/** Rejects if a rule of the simulator itself is violated. `skipped`: the numbers of the actions that are left out. */
export const operate = async (seed: number, skipped: ReadonlySet<number> = new Set()): Promise<Operated> => {
  const cluster = new QuietCluster({ managers: 1, workers: 2 });
  const { world, net, hosts, time } = cluster;
  const violations = new Map<Rule, string>();
  const story: string[] = [];
  const tell = (text: string): void => void story.push(`${(time.now / 1_000).toFixed(1).padStart(6)} ${text}`);
  const violate = (rule: Rule, detail: string): void => {
    if (violations.has(rule)) return;
    violations.set(rule, detail);
    tell(`VIOLATED ${rule}: ${detail}`);
  };
  const rules = new OperatorRules(world, cluster.reference.state, () => shop, violate);
  const shop: Shop = new Shop(world, rules);
  for (const host of hosts) host.workload = shop.workloadOn(host);
  cluster.reference.state.watch(({ events }) => rules.committed(events));
  const look = (): void => {
    rules.look();
    time.after(LOOK_MS, time.world, look);
  };
  look();

  let busy = 0;
  const begin = (action: Action, onEnd?: (outcome: Outcome) => void): void => {
    const running = rules.begin(action);
    busy++;
    shop.isMigrationBroken ||= action.breaksMigration ?? false;
    tell(`tsctl ${action.line}${action.breaksMigration ? " (migrations fail meanwhile)" : ""}`);
    typeCommand(world, net, cluster.leader.host, action, (outcome) => {
      busy--;
      if (action.breaksMigration) shop.isMigrationBroken = false;
      tell(`exit code ${outcome.code} of ${action.line.split(" ", 2).join(" ")} ${outcome.err.split("\n", 1)[0]}`);
      rules.end(running, outcome);
      onEnd?.(outcome);
    });
  };
  const untilFewerThan = async (commands: number): Promise<void> => {
    for (const deadline = time.now + COMMAND_MS; busy >= commands; await cluster.pass(100))
      if (time.now > deadline) throw new Error(`a command does not end:\n${story.join("\n")}`);
  };
  const complete = async (action: Action): Promise<Outcome> => {
    const { promise, resolve } = Promise.withResolvers<Outcome>();
    begin(action, resolve);
    await untilFewerThan(1);
    return promise;
  };

  try {
    await cluster.pass(START_MS);
    let last = deploy(shop, "r0");
    for (const action of [{ line: `secret create ${SECRET} -`, stdin: "p0" }, last]) {
      const { code, err } = await complete(action);
      if (code !== 0) throw new Error(`${action.line}: ${err}`);
    }
    const random = seededRandom(seed);
    for (let number = 1; number <= ACTIONS; number++) {
      const action = drawAction(random, shop, hosts, number);
      const pauseMs = pick(random, [0, 1, 1]) * between(random, 0, 8_000) + 100;
      if (skipped.has(number)) continue;
      await untilFewerThan(OPERATORS);
      begin(action);
      if (action.breaksMigration) last = { ...action, breaksMigration: false };
      await cluster.pass(pauseMs);
    }
    await untilFewerThan(1);
    await cluster.pass(SETTLE_MS);
    rules.checkFindings(await complete({ line: "status" }));
    for (const action of [...hosts.map(activate), { line: "service rm large" }]) await complete(action);
    await complete(last);
    const { code, err } = await complete(last);
    if (code !== 0) violate("repeated", err.trim().split("\n").at(-1)!);
    return { violations, story };
  } finally {
    cluster.remove();
  }
};

/** Leaves out each action without which the seed still violates the rule. */
export const shrink = async (seed: number, rule: Rule): Promise<Operated> => {
  const skipped = new Set<number>();
  for (let number = ACTIONS; number > 0; number--)
    if ((await operate(seed, new Set([...skipped, number]))).violations.has(rule)) skipped.add(number);
  return operate(seed, skipped);
};
