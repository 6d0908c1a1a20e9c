import { expect } from "chai";
import { detectBySeeds, seedsUpTo } from "#test-cluster/simulators/kit/detect-by-seeds.ts";
import { runGate } from "#test-cluster/simulators/kit/gate.ts";
import { CARELESS_MUTANTS } from "#test-cluster/simulators/operators/careless/mutants.ts";
import { RULES } from "#test-cluster/simulators/operators/careless/rules.ts";

const SIMULATOR = "#test-cluster/simulators/operators/careless/first-violation.ts";
/** A change of the product may shift the times of a run, so that the known seed no longer meets the bug. */
const FURTHER_SEEDS = 60;

const detect = async (mutant) => {
  const seeds = [mutant.seed, ...seedsUpTo(FURTHER_SEEDS)];
  const found = await detectBySeeds([mutant], { simulator: SIMULATOR, seeds, seconds: 0 });
  if (found === null) return null;
  const verdict = `seed ${found.seed} violates "${found.property}"`;
  if (found.property !== RULES[mutant.rule]) throw new Error(`${verdict}, and not the rule ${mutant.rule}`);
  return verdict;
};

describe("mutation gate of the careless operator", function () {
  this.timeout(0);

  it(`detects each of ${CARELESS_MUTANTS.length} mutants by the rule that it breaks`, async () => {
    expect(await runGate(CARELESS_MUTANTS, detect)).deep.equal({ survivors: [], errors: [] });
  });
});
