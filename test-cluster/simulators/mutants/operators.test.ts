import { expect } from "chai";
import { detectBySeeds, seedsUpTo } from "#test-cluster/simulators/kit/detect-by-seeds.ts";
import { runGate } from "#test-cluster/simulators/kit/gate.ts";
import { MUTANTS, type OperatorMutant } from "#test-cluster/simulators/operators/mutants.ts";
import { RULES } from "#test-cluster/simulators/operators/rules.ts";

const SIMULATOR = "#test-cluster/simulators/operators/first-violation.ts";
/** A change of the product may shift the times of a run, so that the known seed no longer meets the bug. */
const FURTHER_SEEDS = 100;

const detect = async (mutant: OperatorMutant): Promise<string | null> => {
  const seeds = [mutant.seed, ...seedsUpTo(FURTHER_SEEDS)];
  const found = await detectBySeeds([mutant], { simulator: SIMULATOR, seeds, seconds: 0 });
  if (found === null) return null;
  const verdict = `seed ${found.seed} violates "${found.property}"`;
  const [guarantee] = mutant.name.split(":");
  if (!found.property.startsWith(`${guarantee}:`)) throw new Error(`${verdict}, which is no rule of ${guarantee}`);
  if (mutant.rule && found.property !== RULES[mutant.rule])
    throw new Error(`${verdict}, and not the rule ${mutant.rule}`);
  return verdict;
};

describe("mutation gate of the simulated operators", function () {
  this.timeout(0);

  it(`detects each of ${MUTANTS.length} mutants by a rule of the guarantee that it breaks`, async () => {
    expect(await runGate(MUTANTS, detect)).deep.equal({ survivors: [], errors: [] });
  });
});
