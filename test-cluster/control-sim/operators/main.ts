// Lets simulated operators run an application, and prints a short sequence of commands for each rule that is violated.
// Usage: node test-cluster/control-sim/operators/main.ts [--seeds 20] [--first 1]
import { parseArgs } from "node:util";
import { operate, shrink } from "#test-cluster/control-sim/operators/operate.ts";
import { RULES, type Rule } from "#test-cluster/control-sim/operators/rules.ts";
import { positiveNumber } from "#test-cluster/sim-kit/arguments.ts";

const { values } = parseArgs({
  options: { seeds: { type: "string", default: "20" }, first: { type: "string", default: "1" } },
});
const first = positiveNumber("--first", values.first);
const count = positiveNumber("--seeds", values.seeds);

const seedsByRule = new Map<Rule, number[]>();
for (let seed = first; seed < first + count; seed++)
  for (const [rule, detail] of (await operate(seed)).violations) {
    seedsByRule.set(rule, [...(seedsByRule.get(rule) ?? []), seed]);
    console.log(`seed ${seed} violates ${rule}: ${detail}`);
  }
for (const [rule, seeds] of seedsByRule) {
  const { story } = await shrink(seeds[0]!, rule);
  console.log(`\n${RULES[rule]}: violated in ${seeds.length} of ${count} seeds. Seed ${seeds[0]}, shrunk:`);
  console.log(story.join("\n"));
  process.exitCode = 1;
}
