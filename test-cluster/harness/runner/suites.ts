// Which suite a test file belongs to, and how the files of each suite are run. The folder or the suffix decides.
import { dirname } from "node:path";
import { matchesPath } from "#test-cluster/harness/runner/matches-path.ts";

export type Suite = {
  /** How many batches run at the same time. */
  readonly jobs: number;
  /** How many files of one top-level folder share a process. Loading the sources takes longer than most small files. */
  readonly batchSize: number;
  /** Mocha's timeout for a test, if it is not the one of .mocharc.mjs. 0 is none. */
  readonly timeoutMs?: number;
};

const ALONE = { jobs: 1, batchSize: 1 };

export const SUITES = {
  unit: { jobs: 3, batchSize: 40 },
  simulators: { jobs: 2, batchSize: 1 },
  components: { jobs: 5, batchSize: 6 },
  clusters: { jobs: 4, batchSize: 1 },
  scenarios: { jobs: 4, batchSize: 1 },
  long: { jobs: 3, batchSize: 1 },
  clients: { jobs: 2, batchSize: 1 },
  mutants: { ...ALONE, timeoutMs: 0 },
  fuzz: { ...ALONE, timeoutMs: 0 },
  scale: ALONE,
  faults: ALONE,
  hosts: ALONE,
  install: { ...ALONE, timeoutMs: 1_200_000 },
} as const satisfies Record<string, Suite>;

export type SuiteName = keyof typeof SUITES;

/** The files of "vm" need Debian's kernel. `test-cluster/harness/machines/main.ts` runs them. */
type Home = SuiteName | "vm";

/** The first rule that matches decides. */
const RULES: readonly (readonly [pattern: string, home: Home])[] = [
  ["**/*.vm.test.ts", "vm"],
  ["control-plane/{controllers/certificates/{orders,local-ca},store/log/etcd/faults}.system.test.ts", "long"],
  ["**/*.{system,kernel}.test.ts", "components"],
  // They run dpkg or ssh, which a contributor may lack.
  ["{base/version,tsctl/deb/archive,tsctl/host/host,tsctl/connection/remote-host}.test.ts", "components"],
  ["test-cluster/{release,harness}/machines/**", "vm"],
  ["test-cluster/simulators/mutants/**", "mutants"],
  ["test-cluster/simulators/**", "simulators"],
  ["test-cluster/e2e/**/*.long.test.ts", "long"],
  [
    "test-cluster/e2e/*/{etcd,events,faults,host-profiles,planted-faults,policy,registry,tutorial,zero-loss}.test.ts",
    "scenarios",
  ],
  ["test-cluster/e2e/*/{containers,docker-cluster,lan-addresses}.test.ts", "scenarios"],
  ["test-cluster/e2e/clients/newest/**", "clients"],
  ["test-cluster/{e2e,faults/attacks}/**", "clusters"],
  ["test-cluster/faults/fuzz/**", "fuzz"],
  ["test-cluster/release/scale/**", "scale"],
  ["test-cluster/faults/nemesis/operators/**", "unit"],
  ["test-cluster/faults/nemesis/**", "faults"],
  ["test-cluster/release/hosts/**", "hosts"],
  ["test-cluster/release/install/**", "install"],
  ["base/linux/**", "components"],
  ["test-cluster/{harness/runner,faults/planted}/**", "unit"],
  ["test-cluster/release/{compatibility,upgrade/values}/**", "unit"],
  ["{base,proto,specs,client,diagnosis,control-plane,dashboard,engine-api,tsctl,scripts,bench}/**", "unit"],
  ["net/{model,ipam,plan,codec,flows}/**", "unit"],
  [
    "node-agent/{network/flows,containers/{logs,runtime/oci},cluster/{membership/state,session},tasks/steps}/**",
    "unit",
  ],
  ["{net,node-agent,test-cluster/{harness/images,release/upgrade}}/**", "components"],
];

/** @throws if no suite would run the file */
export const suiteOf = (file: string): Home => {
  const rule = RULES.find(([pattern]) => matchesPath(file, pattern));
  if (rule === undefined)
    throw new Error(`${file} belongs to no suite: move it, or add its folder to test-cluster/harness/runner/suites.ts`);
  return rule[1];
};

/** Tests of components whose result depends on the kernel also run in a virtual machine. */
export const runsInMachine = (file: string): boolean =>
  suiteOf(file) === "vm" ||
  matchesPath(file, "{**/*.kernel.test.ts,base/linux/*,net/kernel/*,node-agent/containers/{runtime,userns}/*}") ||
  file === "test-cluster/e2e/security/user-namespaces.long.test.ts";

/** The files in each of these folders share one cluster, and therefore one process. */
const SHARED_CLUSTERS = "test-cluster/e2e/{one-node,two-nodes}";

const sharesCluster = (file: string): boolean => matchesPath(dirname(file), SHARED_CLUSTERS);

/** Splits the files of a suite into batches. Each batch is run by one process. */
export const batchesOf = (files: readonly string[], { batchSize }: Suite): string[][] => {
  const groups = Map.groupBy(files, (file) => (sharesCluster(file) ? dirname(file) : file.split("/", 1)[0]));
  return [...groups.values()].flatMap((group) => {
    const count = sharesCluster(group[0]!) ? 1 : Math.ceil(group.length / batchSize);
    return Array.from({ length: count }, (_, batch) => group.filter((_, i) => i % count === batch));
  });
};
