// Compares each operation on one volume among 2,000 others and among 20, in alternating runs on two clusters.
// Usage, as root: node bench/many-volumes.ts [rounds = 7]
import { cpSync } from "node:fs";
import { folderStorage } from "#test-cluster/e2e/backup-storage.ts";
import { ageVolumes } from "#test-cluster/harness/aged/age-cluster.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { type Contender, compare } from "./measure/alternate.ts";
import { parseCount } from "./measure/arguments.ts";
import { cpuSeconds, withCluster } from "./measure/cluster.ts";

const rounds = parseCount("rounds", process.argv[2] ?? "7", 1);

const service = (name: string): string =>
  `service create --name ${name} --mount source=${name},target=/data --stop-grace-period 0s --update-monitor 1ms`;
const PROGRAM = "localhost/tools:1 sleep infinity";

/** The commands of a round. The leftovers are on node2. */
const OPERATIONS: Readonly<Record<string, (round: number) => string[]>> = {
  create: (round) => [`volume create --node node2 new${round}`],
  inspect: () => ["volume inspect shop"],
  remove: (round) => [`volume rm new${round}`],
  "move there and back": () => ["volume move shop --to node1", "volume move shop --to node2"],
  save: () => ["backup now shop"],
  restore: () => ["volume restore --snapshot latest shop"],
  "start a service with a new volume": (round) => [
    `${service(`db${round}`)} --constraint node.hostname==node2 ${PROGRAM}`,
  ],
};

const runAll = (cluster: TestCluster, lines: readonly string[]): void => {
  for (const line of lines) tsctl(cluster.node("node1"), ...line.split(" "));
};

const prepare = (cluster: TestCluster, volumes: number): void => {
  const { url, secretFile } = folderStorage(cluster);
  ageVolumes(cluster, "node2", volumes);
  runAll(cluster, [
    `secret create restic ${secretFile}`,
    `cluster update --backup-repository ${url} --backup-secret restic --backup-schedule none`,
    "volume create --node node2 shop",
    `${service("shop")} ${PROGRAM}`,
  ]);
};

const contender = (name: string, cluster: TestCluster, lines: (round: number) => string[]): Contender => {
  let round = 0;
  return { name, run: () => runAll(cluster, lines(round++)), cpuSeconds: () => cpuSeconds(cluster) };
};

await withCluster(2, async (many) => {
  const compareWith = async (few: TestCluster): Promise<void> => {
    prepare(many, 2_000);
    // restic chooses the cost of a new repository's key by the speed of that moment.
    cpSync(folderStorage(many).url, folderStorage(few).url, { recursive: true });
    prepare(few, 20);
    for (const [what, lines] of Object.entries(OPERATIONS))
      compare(what, contender("among 2,000", many, lines), contender("among 20", few, lines), rounds);
  };
  await withCluster(2, compareWith, { name: "tswbenchnew", number: 214 });
});
