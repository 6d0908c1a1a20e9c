// Simulates raft clusters.
//
// node test-cluster/simulators/raft/main.ts [--seeds 1000] [--first N] [--seconds 60] [--minutes M] [--jobs 2]
//   Run many seeds until one fails. The default first seed is the current time.
// node test-cluster/simulators/raft/main.ts --seed N [--seconds 60] [--trace] [--mutant NAME]
//   Run one seed, with every event if --trace is given.
// node test-cluster/simulators/raft/main.ts --mutants [--seeds 2000] [--seconds 20] [--mutant NAME]
//   Search for the first seed that detects each mutant, or the named one.
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { positiveNumber } from "#test-cluster/simulators/kit/arguments.ts";
import { installMutations } from "#test-cluster/simulators/kit/mutation.ts";
import { runFleet } from "#test-cluster/simulators/raft/fleet.ts";
import { mutants } from "#test-cluster/simulators/raft/mutants/mutants.ts";
import type { Totals } from "#test-cluster/simulators/raft/run-seeds.ts";
import { searchMutants } from "#test-cluster/simulators/raft/search-mutants.ts";

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "" },
    first: { type: "string" },
    seconds: { type: "string", default: "" },
    minutes: { type: "string" },
    jobs: { type: "string", default: String(availableParallelism()) },
    seed: { type: "string" },
    trace: { type: "boolean", default: false },
    mutant: { type: "string" },
    mutants: { type: "boolean", default: false },
  },
});
const mutant = values.mutant === undefined ? undefined : mutants.find((m) => m.name === values.mutant);
if (values.mutant !== undefined && mutant === undefined) throw new Error(`no such mutant: ${values.mutant}`);

const printTotals = ({
  seeds,
  simulatedMs,
  elections,
  commits,
  acknowledged,
  checked,
  events,
  lost,
  cpuMs,
}: Totals): void => {
  const cpu = cpuMs / 1000;
  console.log(
    `${seeds} seeds, ${(simulatedMs / 3.6e6).toFixed(2)} simulated hours, ${elections} elections, ${commits} commits, ` +
      `${acknowledged} acknowledged, ${checked} operations checked, ${lost} corrupted disks refused, ${events} events; ` +
      `${(seeds / cpu).toFixed(1)} seeds and ${(simulatedMs / cpuMs).toFixed(0)} simulated seconds per CPU second (${cpu.toFixed(1)} s)`,
  );
};

if (values.mutants) {
  const options = {
    seeds: positiveNumber("--seeds", values.seeds || "2000"),
    seconds: positiveNumber("--seconds", values.seconds || "20"),
    jobs: positiveNumber("--jobs", values.jobs),
  };
  process.exitCode = (await searchMutants(mutant === undefined ? mutants : [mutant], options)) ? 0 : 1;
} else if (values.seed !== undefined) {
  if (mutant !== undefined) installMutations(mutant.edits);
  const { simulate } = await import("#test-cluster/simulators/raft/simulate.ts");
  const { failureText } = await import("#test-cluster/simulators/raft/run-seeds.ts");
  const seconds = positiveNumber("--seconds", values.seconds || "60");
  const run = await simulate({
    seed: Number(values.seed),
    seconds,
    stacks: true,
    ...(mutant?.faults && { faults: mutant.faults }),
    ...(values.trace && { onLine: (line: string) => console.log(line) }),
  });
  console.log(failureText(run, seconds));
  console.log(`trace ${run.hash}`);
  if (run.violation !== null) process.exitCode = 1;
} else {
  if (mutant !== undefined) throw new Error("--mutant needs --seed or --mutants");
  const minutes = values.minutes === undefined ? undefined : positiveNumber("--minutes", values.minutes);
  const first = Number(values.first ?? Math.floor(Date.now() / 1000));
  console.log(`starting with seed ${first}`);
  const defaultCount = minutes === undefined ? 1000 : Number.POSITIVE_INFINITY;
  const { totals, failure } = await runFleet({
    first,
    count: values.seeds === "" ? defaultCount : positiveNumber("--seeds", values.seeds),
    seconds: positiveNumber("--seconds", values.seconds || "60"),
    jobs: positiveNumber("--jobs", values.jobs),
    ...(minutes !== undefined && { forMs: minutes * 60_000 }),
  });
  if (failure !== null) console.log(failure.text);
  printTotals(totals);
  if (failure !== null) process.exitCode = 1;
}
