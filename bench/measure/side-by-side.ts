// Runs one scenario on tswarm and on Docker Swarm in turns, and prints both results with their ratio. Each turn has new
// hosts and the machine to itself, so that one system's background work is never counted against the other.
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { ensureDocker } from "#test-cluster/harness/images/docker.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { withHosts } from "./cluster.ts";
import { ENDPOINT_MODE } from "./engine-services.ts";
import { printFigures, spread } from "./figures.ts";
import { type Orchestrator, SWARM, TSWARM } from "./orchestrators.ts";

const IDENTITY = { name: "tswversus", number: 210 };
const DIGITS = { s: 2, ms: 1, MiB: 0, "×": 2 } as const;

type Unit = keyof typeof DIGITS;

export type Turn = {
  readonly system: Orchestrator;
  /** No daemon runs on them yet. */
  readonly hosts: TestCluster;
  /** Adds a sample to a figure. Lower values must be better. */
  record(what: string, value: number, unit: Unit): void;
};

type Sample = {
  readonly what: string;
  readonly value: number;
  readonly unit: Unit;
  readonly system: Orchestrator;
  readonly round: number;
};

const firstLine = (error: unknown): string => (error as Error).message.split("\n")[0]!;

/** Prints dockerd's version and how to read the results. Returns the systems that are available. */
export const prepareSystems = async (): Promise<Orchestrator[]> => {
  await ensureImages();
  try {
    const dockerd = join(ensureDocker(), "dockerd");
    console.log(`Swarm: ${execFileSync(dockerd, ["--version"], { encoding: "utf8" }).trim()}`);
  } catch (error) {
    console.log(`Swarm can't run, so there are no ratios: ${firstLine(error)}`);
    return [TSWARM];
  }
  if (ENDPOINT_MODE === "dnsrr")
    console.log("Virtual IPs are not compared: Swarm needs IP_VS, which this kernel has not loaded. Both use dnsrr.");
  console.log("Figures are minimum / median / maximum. A ratio above 1 means that tswarm needs less.");
  return [TSWARM, SWARM];
};

const valuesOf = (samples: readonly Sample[]): number[] => samples.map(({ value }) => value);

const mediansByRound = (samples: readonly Sample[]): number[] =>
  [...Map.groupBy(samples, ({ round }) => round).values()].map((group) => spread(valuesOf(group)).median);

const printFigure = (samples: readonly Sample[]): void => {
  const { what, unit } = samples[0]!;
  const ours = samples.filter(({ system }) => system === TSWARM);
  const theirs = samples.filter(({ system }) => system === SWARM);
  console.log(what);
  printFigures(`  ${TSWARM.name}`, valuesOf(ours), unit, DIGITS[unit]);
  if (theirs.length === 0) return;
  printFigures(`  ${SWARM.name}`, valuesOf(theirs), unit, DIGITS[unit]);
  if (theirs.length !== ours.length) {
    console.log("  no ratio: Swarm did not finish this in every round");
    return;
  }
  const ourMedians = mediansByRound(ours);
  const ratios = mediansByRound(theirs).map((median, round) => median / ourMedians[round]!);
  printFigures("  Swarm ÷ tswarm, per round", ratios, "×");
};

/** Runs `scenario` once per system and round, and prints its figures. A failure of Swarm only ends its turn. */
export const compareSystems = async (
  systems: readonly Orchestrator[],
  { nodes, rounds }: { readonly nodes: number; readonly rounds: number },
  scenario: (turn: Turn) => Promise<void>,
): Promise<void> => {
  const samples: Sample[] = [];
  for (let round = 0; round < rounds; round++)
    for (const system of round % 2 === 0 ? systems : systems.toReversed()) {
      const record: Turn["record"] = (what, value, unit) => void samples.push({ what, value, unit, system, round });
      try {
        await withHosts(nodes, (hosts) => scenario({ system, hosts, record }), IDENTITY);
      } catch (error) {
        if (system === TSWARM) throw error;
        console.log(`Swarm failed in round ${round + 1}, so its remaining cases have no ratio: ${firstLine(error)}`);
      }
    }
  for (const figure of Map.groupBy(samples, ({ what }) => what).values()) printFigure(figure);
};
