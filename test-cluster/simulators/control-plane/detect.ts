// Tries a mutant of the control plane.
import type { Mutant } from "#test-cluster/simulators/control-plane/mutants.ts";
import { detectBySeeds, seedsUpTo } from "#test-cluster/simulators/kit/detect-by-seeds.ts";

const SIMULATOR = "#test-cluster/simulators/control-plane/simulate.ts";
/** Several times the number that any mutant needs. */
const SEEDS = 90;
const SECONDS = 40;

/** Resolves to what detected the mutant, or to null if it survived. */
export const detectControlMutant = async (mutant: Mutant, count: number = SEEDS): Promise<string | null> => {
  const seeds = seedsUpTo(count);
  const found = await detectBySeeds([mutant], { simulator: SIMULATOR, seeds, seconds: SECONDS, faults: mutant.faults });
  return found && `seed ${found.seed} violates "${found.property}"`;
};
