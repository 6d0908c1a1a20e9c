// Runs many seeds in sequence until one fails.
import { type Run, simulate } from "#test-cluster/simulators/raft/simulate.ts";

export type SeedBatch = {
  readonly first: number;
  readonly count: number;
  readonly seconds: number;
};

export const emptyTotals = {
  seeds: 0,
  simulatedMs: 0,
  elections: 0,
  commits: 0,
  acknowledged: 0,
  checked: 0,
  events: 0,
  lost: 0,
  cpuMs: 0,
};
export type Totals = typeof emptyTotals;

export const addTotals = (a: Totals, b: Totals): Totals =>
  Object.fromEntries(Object.entries(a).map(([key, value]) => [key, value + b[key as keyof Totals]])) as Totals;

/** `text` is the report to print. */
export type Failure = { readonly seed: number; readonly property: string; readonly text: string };
export type Outcome = { readonly totals: Totals; readonly failure: Failure | null };

/** The report of a violation: the last events, the fault mix and how to repeat the run. Empty if there was none. */
export const failureText = ({ violation, seed, lastEvents, mix }: Run, seconds: number): string =>
  violation === null
    ? ""
    : [
        ...lastEvents,
        "",
        `faults: ${JSON.stringify(mix)}`,
        `VIOLATED ${violation.property}: ${violation.detail}`,
        ...(violation.stack === undefined ? [] : [violation.stack]),
        `to repeat: node test-cluster/simulators/raft/main.ts --seed ${seed} --seconds ${seconds}`,
      ].join("\n");

export const runSeeds = async ({ first, count, seconds }: SeedBatch): Promise<Outcome> => {
  const begin = process.cpuUsage();
  const totals = { ...emptyTotals };
  let failure: Failure | null = null;
  for (let seed = first; seed < first + count && failure === null; seed++) {
    const run = await simulate({ seed, seconds });
    totals.seeds++;
    for (const key of ["simulatedMs", "elections", "commits", "acknowledged", "checked", "events", "lost"] as const)
      totals[key] += run[key];
    if (run.violation !== null) failure = { seed, property: run.violation.property, text: failureText(run, seconds) };
  }
  const { user, system } = process.cpuUsage(begin);
  totals.cpuMs = (user + system) / 1000;
  return { totals, failure };
};
