// `make upgrade-test FROM=COMMIT`, and the recording of stored data for stored-data.system.test.ts.
import { parseArgs } from "node:util";
import { type Build, buildCommit, WORKING_TREE } from "#test-cluster/release/upgrade/builds.ts";
import { createMixedCluster, type MixedCluster } from "#test-cluster/release/upgrade/mixed-cluster.ts";
import { RECORDED_NODES, record } from "#test-cluster/release/upgrade/record.ts";
import { type Reporter, testUpgrade } from "#test-cluster/release/upgrade/rolling-upgrade.ts";
import { compareValues, VALUES_NODES } from "#test-cluster/release/upgrade/values/run.ts";
import { NODES } from "#test-cluster/release/upgrade/workload.ts";

const USAGE = `usage: main.ts --from COMMIT [--and-back] [--leader-first]
       main.ts --from COMMIT --only-values [--to COMMIT]
       main.ts --from COMMIT --record NAME [--next COMMIT]

  --and-back      after the upgrade, go back to COMMIT and upgrade again
  --leader-first  switch the leader first and the workers last, and only report failed requests
  --only-values   don't upgrade a cluster, and only compare what commands print
  --to COMMIT     compare with this commit instead of the working tree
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

const testValues = async (from: Build, to: Build): Promise<void> => {
  const earlier = await createMixedCluster("tswup-values-a", 132, VALUES_NODES.length);
  await withCluster(earlier, async () => {
    const later = await createMixedCluster("tswup-values-b", 133, VALUES_NODES.length);
    await withCluster(later, () =>
      compareValues({ build: from, cluster: earlier }, { build: to, cluster: later }, reporter),
    );
  });
};

const main = async (): Promise<void> => {
  const { values } = parseArgs({
    options: {
      from: { type: "string", default: "" },
      "and-back": { type: "boolean", default: false },
      "leader-first": { type: "boolean", default: false },
      "only-values": { type: "boolean", default: false },
      to: { type: "string" },
      record: { type: "string" },
      next: { type: "string" },
    },
  });
  if (values.from === "") throw new Error(`FROM is not set. For example: make upgrade-test FROM=HEAD~10\n${USAGE}`);
  if (values.to !== undefined && !values["only-values"]) throw new Error(`--to needs --only-values\n${USAGE}`);
  reporter.note(`building ${values.from}`);
  const from = buildCommit(values.from);
  const { record: name } = values;
  if (name === undefined) {
    const to = values.to === undefined ? WORKING_TREE : buildCommit(values.to);
    await testValues(from, to).catch((error) => fail("the values could not be compared", error));
    if (values["only-values"]) return;
    const options = { from, goesBack: values["and-back"], isLeaderFirst: values["leader-first"] };
    const cluster = await createMixedCluster("tswup", 130, NODES.length);
    return withCluster(cluster, () => testUpgrade(cluster, options, reporter));
  }
  const next = values.next === undefined ? undefined : buildCommit(values.next);
  const cluster = await createMixedCluster(`tswup-record${next ? "-next" : ""}`, 131, RECORDED_NODES);
  return withCluster(cluster, () => reporter.check(`recording ${name}`, () => record(cluster, name, from, next)));
};

await main().catch((error) => fail("the test could not go on", error));
print(`${count.passed} passed, ${count.failed} failed`);
process.exit(count.failed === 0 ? 0 : 1);
