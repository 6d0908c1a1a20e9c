// Tries a mutant of raft. Each function resolves to what detected the mutant, or to null if it survived.

import { detectBySeeds, seedsUpTo } from "#test-cluster/simulators/kit/detect-by-seeds.ts";
import type { Mutant } from "#test-cluster/simulators/raft/mutants/mutant.ts";
import { scriptDetects } from "#test-cluster/simulators/raft/mutants/run-script.ts";

const SIMULATOR = "#test-cluster/simulators/raft/simulate.ts";
/** More than twice the number that any mutant needs, so that a change of the code does not easily let one survive. */
const SEEDS = 400;
const SECONDS = 20;

export const detectBySimulator = async (
  { edits, faults }: Mutant,
  count: number = SEEDS,
  seconds: number = SECONDS,
): Promise<string | null> => {
  const found = await detectBySeeds(edits, {
    simulator: SIMULATOR,
    seeds: seedsUpTo(count),
    seconds,
    faults,
  });
  return found && `seed ${found.seed} violates "${found.property}"`;
};

export const detectByScript = async ({ edits, script }: Mutant): Promise<string | null> =>
  script !== undefined && (await scriptDetects(edits, script)) ? `script ${script} fails` : null;

/** Uses the mutant's script if it names one, and otherwise the simulator. */
export const detectRaftMutant = (mutant: Mutant): Promise<string | null> =>
  mutant.script === undefined ? detectBySimulator(mutant) : detectByScript(mutant);
