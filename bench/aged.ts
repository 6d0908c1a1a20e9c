// Compares the production job of docs/guides/pipelines.md on an aged cluster and on a new one, in alternating runs. Then makes
// further releases on the aged one, and fails if the state or a disk keeps growing. Each has a new build, but no replicas.
// Usage, as root: node bench/aged.ts [releases = 500] [rounds = 9]
import { join } from "node:path";
import { list } from "#test-cluster/e2e/fixture.ts";
import { ageCluster } from "#test-cluster/harness/aged/age-cluster.ts";
import { createPipeline, type Pipeline, SCRIPTS } from "#test-cluster/harness/aged/pipeline.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { type Contender, compare } from "./measure/alternate.ts";
import { parseCount } from "./measure/arguments.ts";
import { cpuSeconds, withCluster } from "./measure/cluster.ts";
import { stateBytes } from "./measure/state-bytes.ts";

const releases = parseCount("releases", process.argv[2] ?? "500", 40);
const rounds = parseCount("rounds", process.argv[3] ?? "9", 0);
const NODES = 2;
const SAMPLES = 10;
const JOB = SCRIPTS.GitHub("production");

/** The default monitor time would be most of both durations, and hide their difference. */
const webWith = (replicas: number): object => ({ deploy: { replicas, update_config: { monitor: "1ms" } } });

const contender = (name: string, cluster: TestCluster, pipeline: Pipeline): Contender => {
  let round = 0;
  return {
    name,
    run: () => void run(...pipeline.prepare(JOB, { release: `round ${++round}`, web: webWith(NODES) })),
    cpuSeconds: () => cpuSeconds(cluster),
  };
};

type Figure = {
  readonly name: string;
  /** Less than any leftover of a release would take. */
  readonly noisePerRelease: number;
  /** By how much it varies without a leftover. */
  readonly jitter?: number;
  read(): number | Promise<number>;
};

/** The replicated log is left out. Its snapshots bound it, but only after more entries than a run makes. */
const figuresOf = (cluster: TestCluster): Figure[] => {
  // Files may vanish while du counts.
  const kib = (...args: string[]): number =>
    Number.parseInt(run("sh", ["-c", 'du -sxk "$@" || true', "du", ...args]), 10);
  const ofNodes = cluster.layout.nodes.flatMap(({ name, dir }): Figure[] => [
    { name: `images of ${name}`, noisePerRelease: 0.2, read: () => list(cluster, name, "image", "ls").length },
    {
      name: `KiB of ${name}`,
      noisePerRelease: 1,
      jitter: 256,
      read: () => kib("--exclude=manager", join(dir, "data")),
    },
  ]);
  return [{ name: "bytes of the state", noisePerRelease: 30, read: () => stateBytes(cluster) }, ...ofNodes];
};

const measureGrowth = async (cluster: TestCluster, pipeline: Pipeline): Promise<void> => {
  const figures = figuresOf(cluster).map((figure) => ({ ...figure, values: [] as number[] }));
  let made = 0;
  for (let sample = 0; sample <= SAMPLES; sample++) {
    while (made < (sample * releases) / SAMPLES) await pipeline.run(JOB, { release: `r${++made}`, web: webWith(0) });
    for (const { read, values } of figures) values.push(await read());
    console.log(`after ${made} releases: ${figures.map(({ name, values }) => `${values.at(-1)} ${name}`).join(", ")}`);
  }
  // Leftovers may be collected in batches, so compare the peaks of both halves.
  for (const { name, noisePerRelease, jitter = 0, values } of figures) {
    const half = SAMPLES / 2 + 1;
    const growth = (Math.max(...values.slice(half)) - Math.max(...values.slice(0, half))) / (releases / 2);
    const isBounded = growth <= noisePerRelease + jitter / (releases / 2);
    console.log(
      `${name}: ${growth.toFixed(2)} for each release of the second half, ${isBounded ? "bounded" : "GROWING"}`,
    );
    if (!isBounded) process.exitCode = 1;
  }
};

await withCluster(NODES, async (aged) => {
  const began = performance.now();
  await ageCluster(aged, "node1");
  console.log(`aged the cluster in ${((performance.now() - began) / 1_000).toFixed(0)} s`);
  const pipeline = createPipeline(aged, ["node1"]);
  const compareWith = async (fresh: TestCluster): Promise<void> => {
    const baseline = contender("new cluster", fresh, createPipeline(fresh, ["node1"]));
    compare(
      "build and deploy two replicas (goal: at most 1.5)",
      contender("aged cluster", aged, pipeline),
      baseline,
      rounds,
    );
  };
  if (rounds > 0) await withCluster(NODES, compareWith, { name: "tswbenchnew", number: 214 });
  await measureGrowth(aged, pipeline);
});
