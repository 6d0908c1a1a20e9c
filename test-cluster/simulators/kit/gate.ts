// The mutation gate: tries a list of mutants, several at a time.
import { availableParallelism } from "node:os";

export type GateResult = {
  readonly survivors: readonly string[];
  /** Mutants without a verdict, each with the reason. */
  readonly errors: readonly string[];
};

export type GateOptions = { readonly jobs?: number; readonly print?: (line: string) => void };

/** `detect` resolves to what detected the mutant, or to null if it survived. Prints a line for each mutant. */
export const runGate = async <M extends { readonly name: string }>(
  mutants: readonly M[],
  detect: (mutant: M) => Promise<string | null>,
  { jobs = availableParallelism(), print = console.log }: GateOptions = {},
): Promise<GateResult> => {
  if (mutants.length === 0) throw new Error("no mutants to try");
  const waiting = [...mutants];
  const survivors: string[] = [];
  const errors: string[] = [];
  const serve = async (): Promise<void> => {
    for (let mutant = waiting.shift(); mutant !== undefined; mutant = waiting.shift()) {
      try {
        const detectedBy = await detect(mutant);
        if (detectedBy === null) survivors.push(mutant.name);
        print(`${mutant.name}: ${detectedBy ?? "SURVIVED"}`);
      } catch (error) {
        const { message } = error as Error;
        errors.push(`${mutant.name}: ${message}`);
        print(`${mutant.name}: ERROR ${message}`);
      }
    }
  };
  await Promise.all(Array.from({ length: Math.max(jobs, 1) }, serve));
  return { survivors, errors };
};
