// `make upgrade-test FROM=COMMIT`, and the recording of stored data for stored-data.system.test.ts.
import { parseArgs } from "node:util";
import { allStopped } from "#test-cluster/release/upgrade/all-stopped.ts";
import {
  type Build,
  buildCommit,
  descendsFrom,
  RELEASE_0_3,
  RELEASE_0_4,
  WORKING_TREE,
} from "#test-cluster/release/upgrade/builds.ts";
import { type Reporter, testUpgrade, type Way } from "#test-cluster/release/upgrade/checks.ts";
import { createMixedCluster, type MixedCluster } from "#test-cluster/release/upgrade/mixed-cluster.ts";
import { nodeByNode, throughPreviousRelease } from "#test-cluster/release/upgrade/node-by-node.ts";
import { RECORDED_NODES, record } from "#test-cluster/release/upgrade/record.ts";
import { compareValues, VALUES_NODES } from "#test-cluster/release/upgrade/values/run.ts";
import { NODES } from "#test-cluster/release/upgrade/workload.ts";

const USAGE = `usage: main.ts --from COMMIT [--only PART]
       main.ts --from COMMIT --record NAME [--next COMMIT]

  --only PART     run one part: values or node-by-node from 0.4.0 on, all-stopped before it, and through for 0.3.0
  --record NAME   store what COMMIT writes in testdata/NAME.tar.gz
  --next COMMIT   run this commit on the recorded nodes before their data is stored

With TSWARM_TEST_LOGS=FOLDER, the logs of the nodes and the output of the compared commands are kept there.`;

const print = (text: string): void => void process.stdout.write(`${text}\n`);

const describeError = (error: unknown): string => {
  const { message, stdout = "", cause } = error as Error & { stdout?: string };
  return `${message}\n${stdout}${cause === undefined ? "" : describeError(cause)}`.trim();
};

const count = { passed: 0, failed: 0 };
const fail = (title: string, error: unknown): void => {
  count.failed++;
  print(`FAILED ${title}\n${describeError(error).replace(/^/gm, "       ")}`);
};
const reporter: Reporter = {
  note: (text) => print(`       ${text}`),
  async check(title, body) {
    try {
      await body();
      count.passed++;
      print(`ok     ${title}`);
    } catch (error) {
      fail(title, error);
    }
  },
};

/** The clusters that a signal must remove. */
const clusters = new Set<MixedCluster>();
for (const signal of ["SIGINT", "SIGTERM"])
  process.once(signal, async () => {
    await Promise.allSettled([...clusters].map(({ hosts }) => hosts.down()));
    process.exit(130);
  });

const withCluster = async (cluster: MixedCluster, use: () => Promise<void>): Promise<void> => {
  clusters.add(cluster);
  try {
    await use();
  } finally {
    await cluster.hosts.down();
    clusters.delete(cluster);
  }
};

const testValues = async (from: Build): Promise<void> => {
  const earlier = await createMixedCluster("tswup-values-a", 132, VALUES_NODES.length);
  await withCluster(earlier, async () => {
    const later = await createMixedCluster("tswup-values-b", 133, VALUES_NODES.length);
    await withCluster(later, () =>
      compareValues({ build: from, cluster: earlier }, { build: WORKING_TREE, cluster: later }, reporter),
    );
  });
};

const testWay = async (from: Build, way: Way): Promise<void> => {
  const cluster = await createMixedCluster(`tswup-${from.name}`, 130, NODES.length);
  await withCluster(cluster, () => testUpgrade(cluster, from, way, reporter));
};

/** The parts of the test that apply to a build, by name. */
const partsFor = (from: Build): Record<string, () => Promise<void>> => {
  if (descendsFrom(from.name, RELEASE_0_4))
    return { values: () => testValues(from), "node-by-node": () => testWay(from, nodeByNode) };
  const parts = { "all-stopped": () => testWay(from, allStopped) };
  if (!descendsFrom(from.name, RELEASE_0_3)) return parts;
  return { ...parts, through: () => testWay(from, throughPreviousRelease) };
};

const runParts = async (from: Build, only: string | undefined): Promise<void> => {
  const parts = Object.entries(partsFor(from)).filter(([name]) => only === undefined || name === only);
  if (parts.length === 0) throw new Error(`there is no part "${only}" for ${from.name}\n${USAGE}`);
  for (const [name, runPart] of parts) {
    reporter.note(`part ${name}`);
    await runPart().catch((error) => fail(`the part ${name} could not go on`, error));
  }
};

const main = async (): Promise<void> => {
  const { values } = parseArgs({
    options: {
      from: { type: "string", default: "" },
      only: { type: "string" },
      record: { type: "string" },
      next: { type: "string" },
    },
  });
  if (values.from === "")
    throw new Error(`FROM is not set. For example: make upgrade-test FROM=${RELEASE_0_4}\n${USAGE}`);
  reporter.note(`building ${values.from}`);
  const from = buildCommit(values.from);
  const { record: name } = values;
  if (name === undefined) return runParts(from, values.only);
  const next = values.next === undefined ? undefined : buildCommit(values.next);
  const cluster = await createMixedCluster("tswup-record", 131, RECORDED_NODES);
  return withCluster(cluster, () => reporter.check(`recording ${name}`, () => record(cluster, name, from, next)));
};

await main().catch((error) => fail("the test could not go on", error));
print(`${count.passed} passed, ${count.failed} failed`);
process.exit(count.failed === 0 ? 0 : 1);
