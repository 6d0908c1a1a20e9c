// Compares the working tree with a commit on the headline figures, and marks the differences that are beyond the noise of this run.
// Each group of figures gets a fixed time, in which both builds take turns on one pair of new clusters after the other.
// statistics.ts explains the noise.
// Usage, as root: make bench-against COMMIT=88d3740b [FIGURES=services,nodes,ports,routes,leader] [PERCENT=100]
import { parseArgs } from "node:util";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { type Build, buildCommit, WORKING_TREE } from "#test-cluster/release/upgrade/builds.ts";
import { parseCount } from "../measure/arguments.ts";
import { secondsFor } from "../measure/timing.ts";
import { withManagers } from "./clusters.ts";
import type { Figure, Group, Side } from "./group.ts";
import { LEADER } from "./leader.ts";
import { NODES } from "./nodes.ts";
import { PORTS } from "./ports.ts";
import { formatHead, reportFigure } from "./report.ts";
import { ROUTES } from "./routes.ts";
import { SERVICES } from "./services.ts";
import { FALSE_ALARMS, type Pair } from "./statistics.ts";

/** Their seconds must leave a minute and a half of 20 minutes for the builds. */
const GROUPS: Readonly<Record<string, Group>> = {
  services: SERVICES,
  nodes: NODES,
  ports: PORTS,
  routes: ROUTES,
  leader: LEADER,
};
/** Also those that are not selected, so that a selection does not change a verdict. */
const FIGURE_COUNT = Object.values(GROUPS).flatMap(({ figures }) => figures).length;
const LEAST_PAIRS = 2;
const IDENTITIES = [
  { name: "tswagainsta", number: 200 },
  { name: "tswagainstb", number: 201 },
] as const;

type Results = ReadonlyMap<Figure, Pair>;

const refuse = (message: string): never => {
  console.error(message);
  process.exit(2);
};

const parseGroups = (list: string): string[] => {
  const names = Object.keys(GROUPS);
  const selected = list === "" ? names : [...new Set(list.split(/[ ,]+/))];
  const unknown = selected.find((name) => !names.includes(name));
  return unknown === undefined ? selected : refuse(`invalid FIGURES "${unknown}": must be among ${names.join(",")}`);
};

const buildBase = (commit: string): Build => {
  if (commit === "") refuse("COMMIT is not set. Choose a commit, for example: make bench-against COMMIT=HEAD~10");
  try {
    return buildCommit(commit);
  } catch (error) {
    return refuse((error as Error).message);
  }
};

/** @param isBaseFirst whether the base's cluster is created first, and has the first turn */
const measurePair = async (group: Group, base: Build, isBaseFirst: boolean): Promise<Results> => {
  const results = new Map(group.figures.map((figure) => [figure, { base: [] as number[], changed: [] as number[] }]));
  const sideOf = (role: keyof Pair, position: 0 | 1): Side => ({
    build: role === "base" ? base : WORKING_TREE,
    identity: IDENTITIES[position],
    record: (figure, value) => void results.get(figure)![role].push(value),
  });
  const [first, second] = isBaseFirst ? (["base", "changed"] as const) : (["changed", "base"] as const);
  await group.measurePair([sideOf(first, 0), sideOf(second, 1)]);
  return results;
};

/** Measures pairs until another one might not end within `seconds`. */
const measureGroup = async (group: Group, base: Build, seconds: number): Promise<Results[]> => {
  const pairs: Results[] = [];
  let [used, longest] = [0, 0];
  while (pairs.length < LEAST_PAIRS || used + longest <= seconds) {
    const took = await secondsFor(async () => pairs.push(await measurePair(group, base, pairs.length % 2 === 0)));
    used += took;
    longest = Math.max(longest, took);
  }
  return pairs;
};

const { values: flags } = parseArgs({
  options: {
    commit: { type: "string", default: "" },
    figures: { type: "string", default: "" },
    percent: { type: "string", default: "100" },
  },
});
const names = parseGroups(flags.figures);
const share = parseCount("percent", flags.percent) / 100;
const base = buildBase(flags.commit);
await ensureImages();

console.log("A ratio is the working tree's value divided by the commit's. It is marked if it is beyond the noise.");
console.log(`Of equal builds, about one run in ${1 / FALSE_ALARMS} marks a figure.`);
// The first start of a build fills its cache of compiled code.
for (const build of [base, WORKING_TREE])
  await withManagers({ build, identity: IDENTITIES[0], record: () => {} }, async () => {}, 1);
for (const name of names) {
  const group = GROUPS[name]!;
  try {
    const results = await measureGroup(group, base, share * group.seconds);
    console.log(`\n${formatHead(`${name}, ${results.length} pairs of clusters`, base.name)}`);
    for (const figure of group.figures) {
      const pairs = results.map((result) => result.get(figure)!);
      const { line, verdict } = reportFigure(figure, pairs, FIGURE_COUNT);
      console.log(line);
      if (verdict === "WORSE") process.exitCode = 1;
    }
  } catch (error) {
    // An old commit may lack what one group needs.
    console.error(`\n${name} could not be compared:`, error);
    process.exitCode = 1;
  }
}
