// Times the commands that move data, through tsctl and Docker's client, beside dockerd or a plain tool on the same path. Each feature
// runs with a small input, and with one that is ten times as large. "Far" hosts have a round trip of 50 ms to the others, and
// "remote" means a container on another node. Ours and the peer take turns. The rows are printed by their gap, which is the
// median ratio of the times divided by its goal, so the first row needs work most. A gap of at most 1 meets the goal.
// Usage, as root: node bench/wide.ts [--features large-file,…] [--rows REGEXP] [--scales 1,10] [--rounds 3]
import { parseArgs } from "node:util";
import { parseCount } from "./measure/arguments.ts";
import { withHosts } from "./measure/cluster.ts";
import { spread } from "./measure/figures.ts";
import { builds } from "./measure/wide/builds.ts";
import { logs } from "./measure/wide/logs.ts";
import type { Command, Feature, Row } from "./measure/wide/row.ts";
import { createSite, HOSTS, type Site } from "./measure/wide/site.ts";
import { backup, image } from "./measure/wide/storage.ts";
import { largeFile, smallFiles } from "./measure/wide/streams.ts";

const FEATURES: Readonly<Record<string, Feature>> = {
  "large-file": largeFile,
  "small-files": smallFiles,
  logs,
  image,
  backup,
  builds,
};

const { values } = parseArgs({
  options: {
    features: { type: "string", default: Object.keys(FEATURES).join() },
    rows: { type: "string", default: "" },
    scales: { type: "string", default: "1,10" },
    rounds: { type: "string", default: "3" },
  },
});
const features = values.features.split(",").map((name) => {
  if (Object.hasOwn(FEATURES, name)) return FEATURES[name]!;
  console.error(`invalid --features "${name}": must be one of ${Object.keys(FEATURES).join(", ")}`);
  return process.exit(2);
});
const scales = values.scales.split(",").map((scale) => parseCount("scales", scale));
const rounds = parseCount("rounds", values.rounds);

type Result = { readonly gap: number; readonly line: string };

const secondsOf = (site: Site, { on, script, prints, cleanUp }: Command): number => {
  const began = performance.now();
  const output = site.sh(on, script);
  const seconds = (performance.now() - began) / 1_000;
  if (prints !== undefined && output !== `${prints}`) throw new Error(`${script} printed ${output}, not ${prints}`);
  cleanUp?.();
  return seconds;
};

const measure = (site: Site, rows: readonly Row[], scale: number): Result[] => {
  const commands = new Set(rows.flatMap(({ ours, peer }) => [peer, ours]));
  const times = new Map([...commands].map((command) => [command, [] as number[]]));
  for (let round = 0; round < rounds; round++)
    for (const [command, seconds] of times) seconds.push(secondsOf(site, command));
  return rows.map(({ name, ours, peer, goal }) => {
    const { min, median, max } = spread(times.get(ours)!.map((seconds, round) => seconds / times.get(peer)![round]!));
    const time = (command: Command): string => `${spread(times.get(command)!).median.toFixed(2).padStart(6)} s`;
    const ratio = `${median.toFixed(2)} (${min.toFixed(2)} to ${max.toFixed(2)}), goal ${goal.toFixed(1)}`;
    const gap = median / goal;
    const cells = [
      gap.toFixed(2).padStart(5),
      `${name}, ×${scale}`.padEnd(42),
      time(ours),
      peer.name.padEnd(15),
      time(peer),
      ratio,
    ];
    return { gap, line: cells.join("  ") };
  });
};

await withHosts(
  HOSTS,
  async (cluster) => {
    const site = await createSite(cluster);
    const results: Result[] = [];
    for (const feature of features)
      for (const scale of scales) {
        using cleanup = new DisposableStack();
        const rows = await feature(site, scale);
        for (const { close } of rows) if (close) cleanup.defer(close);
        const chosen = rows.filter(({ name }) => new RegExp(values.rows).test(name));
        const measured = measure(site, chosen, scale);
        for (const { line } of measured) console.error(line);
        results.push(...measured);
      }
    console.log(`\n  gap  ${"row".padEnd(42)}    tswarm  beside                 s  ratio`);
    for (const { line } of results.sort((a, b) => b.gap - a.gap)) console.log(line);
  },
  { name: "tswwide", number: 83 },
);
