// Lets simulated operators run an application.
//
// node test-cluster/simulators/operators/main.ts [--seeds 20] [--first 1] [--step 1]
//   Run many seeds. Shrink the first one that violates each rule to a short sequence of commands.
// node test-cluster/simulators/operators/main.ts --seed N [--skip 1,2]
//   Run one seed without these steps, and print its story with all output and all changes of tasks.
//
// --careless      Run the operator of careless/, who reads no warning.
// --mutant NAME   Run with this deliberate bug in the code.
import { parseArgs } from "node:util";
import { positiveNumber } from "#test-cluster/simulators/kit/arguments.ts";
import { installMutations } from "#test-cluster/simulators/kit/mutation.ts";
import { CARELESS_MUTANTS } from "#test-cluster/simulators/operators/careless/mutants.ts";
import { MUTANTS } from "#test-cluster/simulators/operators/mutants.ts";
import type { Operated, OperateOptions } from "#test-cluster/simulators/operators/operate.ts";

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "20" },
    first: { type: "string", default: "1" },
    step: { type: "string", default: "1" },
    seed: { type: "string" },
    skip: { type: "string", default: "" },
    careless: { type: "boolean", default: false },
    mutant: { type: "string" },
  },
});
const mutant = [...MUTANTS, ...CARELESS_MUTANTS].find(({ name }) => name === values.mutant);
if (values.mutant !== undefined && mutant === undefined) throw new Error(`no such mutant: ${values.mutant}`);
if (mutant !== undefined) installMutations([mutant]);
// Import these after the mutation is installed, so that the mutated code is loaded.
type Operators = {
  readonly STEPS: number;
  readonly RULES: Readonly<Record<string, string>>;
  operate(seed: number, options?: OperateOptions): Promise<Operated<string>>;
};
const { STEPS, RULES, operate }: Operators = values.careless
  ? {
      ...(await import("#test-cluster/simulators/operators/careless/operate.ts")),
      ...(await import("#test-cluster/simulators/operators/careless/rules.ts")),
    }
  : {
      ...(await import("#test-cluster/simulators/operators/operate.ts")),
      ...(await import("#test-cluster/simulators/operators/rules.ts")),
    };

/** Returns the steps without which the seed still violates the rule. */
const shrink = async (seed: number, rule: string): Promise<Set<number>> => {
  const skipped = new Set<number>();
  for (let number = STEPS; number > 0; number--)
    if ((await operate(seed, { skipped: new Set([...skipped, number]) })).violations.has(rule)) skipped.add(number);
  return skipped;
};

const runOne = async (seed: number): Promise<void> => {
  const skipped = new Set(values.skip.split(",").map(Number));
  const { story, violations } = await operate(seed, { skipped, isVerbose: true });
  console.log(story.join("\n"));
  if (violations.size > 0) process.exitCode = 1;
};

const printShrunk = async (seed: number, rule: string): Promise<void> => {
  const skipped = await shrink(seed, rule);
  console.log((await operate(seed, { skipped })).story.join("\n"));
  const more = `${values.careless ? " --careless" : ""}${mutant === undefined ? "" : ` --mutant "${mutant.name}"`}`;
  console.log(`details: node test-cluster/simulators/operators/main.ts --seed ${seed} --skip=${[...skipped]}${more}`);
};

const runMany = async (first: number, step: number, count: number): Promise<void> => {
  const begin = process.cpuUsage();
  const seedsByRule = new Map<string, number[]>();
  for (let seed = first; seed < first + count * step; seed += step)
    for (const [rule, detail] of (await operate(seed)).violations) {
      seedsByRule.set(rule, [...(seedsByRule.get(rule) ?? []), seed]);
      console.log(`seed ${seed} violates ${rule}: ${detail}`);
    }
  const { user, system } = process.cpuUsage(begin);
  console.log(`${count} seeds of operators, ${((user + system) / 1e6).toFixed(1)} s of CPU time`);
  for (const [rule, seeds] of seedsByRule) {
    console.log(`\n${RULES[rule]}: violated in ${seeds.length} of ${count} seeds. Seed ${seeds[0]}, shrunk:`);
    await printShrunk(seeds[0]!, rule);
    process.exitCode = 1;
  }
};

const numberOf = (flag: "seed" | "seeds" | "first" | "step"): number => positiveNumber(`--${flag}`, values[flag]!);
if (values.seed !== undefined) await runOne(numberOf("seed"));
else await runMany(numberOf("first"), numberOf("step"), numberOf("seeds"));
