// Searches for the first seed that detects each mutant. If the mutant names the faults it needs, 200 seeds with these
// faults come first, then seeds with their own faults.

import { runGate } from "#test-cluster/simulators/kit/gate.ts";
import { detectByScript, detectBySimulator } from "#test-cluster/simulators/raft/mutants/detect.ts";
import type { Mutant } from "#test-cluster/simulators/raft/mutants/mutant.ts";

export type SearchOptions = { readonly seeds: number; readonly seconds: number; readonly jobs: number };

/** Prints a line for each mutant. Returns true if a seed or a script detected every mutant. */
export const searchMutants = async (mutants: readonly Mutant[], options: SearchOptions): Promise<boolean> => {
  const { survivors, errors } = await runGate(mutants, (mutant) => detectMutant(mutant, options), options);
  return survivors.length === 0 && errors.length === 0;
};

const detectMutant = async (mutant: Mutant, { seeds, seconds }: SearchOptions): Promise<string | null> => {
  const { name, edits, faults } = mutant;
  if (faults !== undefined) {
    const aimed = await detectBySimulator({ name, edits, faults }, Math.min(seeds, 200), seconds);
    if (aimed !== null) return `${aimed}, with aimed faults`;
  }
  return (await detectBySimulator({ name, edits }, seeds, seconds)) ?? detectByScript(mutant);
};
