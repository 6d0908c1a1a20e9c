// Decides whether a simulator detects a mutant. The verdict depends only on the source and the seeds: a detection is a
// violated property, such as the step limit of virtual time. Any other end of the process is an error.
import { join } from "node:path";
import { runMutated } from "#test-cluster/simulators/kit/mutated-process.ts";
import type { Edit } from "#test-cluster/simulators/kit/mutation.ts";

const WORKER = join(import.meta.dirname, "mutant-worker.ts");

export type SeedSearch = {
  /** The module that exports `simulate`. */
  readonly simulator: string;
  readonly seeds: readonly number[];
  /** The simulated duration of the phase with faults. */
  readonly seconds: number;
  readonly faults?: object | undefined;
};

export type Detection = { readonly seed: number; readonly property: string; readonly detail: string };

export const seedsUpTo = (count: number): number[] => Array.from({ length: count }, (_, i) => i + 1);

const firstViolation = async (edits: readonly Edit[], search: SeedSearch): Promise<Detection | null> => {
  const { code, stdout, stderr } = await runMutated(edits, [WORKER, JSON.stringify(search)]);
  if (code !== 0) throw new Error(`the simulator exited with code ${code}\n${stderr}`);
  return JSON.parse(stdout);
};

/** Runs of the unchanged code, by search. Many mutants are detected by the same seed. */
const baselines = new Map<string, Promise<Detection | null>>();

const baseline = (search: SeedSearch): Promise<Detection | null> => {
  const key = JSON.stringify(search);
  if (!baselines.has(key)) baselines.set(key, firstViolation([], search));
  return baselines.get(key)!;
};

/** Returns the first violation, or null if the mutant survives. Rejects if the unchanged code fails that seed too. */
export const detectBySeeds = async (edits: readonly Edit[], search: SeedSearch): Promise<Detection | null> => {
  if (search.seeds.length === 0) throw new Error("no seeds to run");
  const detection = await firstViolation(edits, search);
  if (detection === null) return null;
  const unchanged = await baseline({ ...search, seeds: [detection.seed] });
  if (unchanged !== null)
    throw new Error(`seed ${unchanged.seed} fails without the mutant: ${unchanged.property}: ${unchanged.detail}`);
  return detection;
};
