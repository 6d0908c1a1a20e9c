// The tests that `make test` leaves out, in the parts that `make verify-changed` runs one by one.
import { dirname, join } from "node:path";
import { matchesPath } from "#test-cluster/harness/runner/matches-path.ts";
import { runsInMachine, SUITES, type SuiteName, suiteOf } from "#test-cluster/harness/runner/suites.ts";

export type LongTest = {
  readonly name: string;
  /** The target of the Makefile that runs this test among others. */
  readonly target: string;
  readonly command: readonly string[];
  /** Its test files, and the test code that they import. A change of one of them selects it. */
  readonly files: readonly string[];
  /** The part of the machine that it needs, from 0 to 1. */
  readonly share: number;
  /** An estimate for two cores. The time of its last run on this machine replaces it. */
  readonly minutes: number;
};

const make = (name: string, minutes: number, line: string, target = line.split(" ", 1)[0]!): LongTest => ({
  name,
  target,
  command: ["make", ...line.split(" ")],
  files: [],
  share: 1,
  minutes,
});

/** Those that repeat something are shorter than in `make verify`. */
const COMMANDS: readonly LongTest[] = [
  make("raft", 5, "verify-raft PERCENT=20"),
  make("control", 6, "verify-control PERCENT=20"),
  make("operators", 2, "simulate-operators PERCENT=10", "verify-control"),
  make("properties", 5, "verify-properties"),
  make("network", 5, "verify-network PERCENT=20"),
  make("nftables", 4, "verify-nftables"),
  make("bpf", 8, "verify-bpf"),
  make("interruptions", 8, "verify-interruptions PERCENT=20"),
  make("nemesis", 4, "nemesis MINUTES=3", "verify-faults"),
  make("nemesis:agents", 4, "nemesis-agents MINUTES=3", "verify-faults"),
  make("nemesis:etcd", 4, "nemesis MINUTES=3 DATASTORE=etcd", "verify-etcd"),
  make("clusters:thorough", 9, "suite SUITE=clusters THOROUGH=1", "verify-clusters"),
  make("clusters:etcd", 9, "suite SUITE=clusters DATASTORE=etcd", "verify-etcd"),
  make("upgrade:latest", 4, "upgrade-test FROM=88d3740b", "verify-upgrade"),
  make("upgrade:format-3", 3, "upgrade-test FROM=57c607c2", "verify-upgrade"),
  make("upgrade:format-2", 3, "upgrade-test FROM=b30b4d39", "verify-upgrade"),
  make("upgrade:format-1", 2, "upgrade-test FROM=f043f2a0", "verify-upgrade"),
];

/** The suites whose files run one by one, with the minutes of a usual file. */
const BY_FILE: Partial<Record<SuiteName, { readonly target: string; readonly minutes: number }>> = {
  scenarios: { target: "verify-clusters", minutes: 3 },
  long: { target: "verify-clusters", minutes: 1 },
  mutants: { target: "verify-mutants", minutes: 10 },
  fuzz: { target: "verify-fuzz", minutes: 1 },
  scale: { target: "verify-scale", minutes: 1 },
  faults: { target: "verify-faults", minutes: 1 },
  hosts: { target: "verify-hosts", minutes: 1 },
  install: { target: "verify-install", minutes: 5 },
};
const IN_MAKE_TEST: readonly string[] = ["unit", "simulators", "components", "clusters"];
const MACHINE_MINUTES = 3;

/** Files that take much longer than the others of their suite. */
const MINUTES: Readonly<Record<string, number>> = {
  "e2e/ingress/acme.long": 2,
  "e2e/workloads/aged-cluster.long": 4,
  "e2e/observing/alerts.long": 13,
  "e2e/data/lost-builder.long": 2,
  "e2e/workloads/upgraded-rollouts.long": 4,
  "e2e/nodes/copied-disk.long": 2,
  "e2e/nodes/control-plane-faults.long": 4,
  "e2e/observing/dashboard.long": 2,
  "e2e/networks/dns-restarts.long": 6,
  "e2e/networks/dns-in-containers.long": 2,
  "e2e/nodes/etcd-failures.long": 2,
  "e2e/workloads/example-stacks.long": 3,
  "e2e/diagnosis/healthy-servers.long": 12,
  "e2e/workloads/held-tasks.long": 1,
  "e2e/data/volume-jobs.long": 2,
  "e2e/data/backups.long": 8,
  "e2e/data/damaged-backups.long": 3,
  "e2e/data/newer-restic.long": 4,
  "e2e/data/databases.long": 5,
  "e2e/data/disaster.long": 7,
  "e2e/data/host-restore.long": 6,
  "e2e/data/saved-images.long": 1,
  "e2e/data/stored-repositories.long": 1,
  "e2e/workloads/traffic.long": 10,
  "e2e/security/users.long": 5,
  "e2e/data/volume-moves.long": 5,
  "e2e/data/lost-volumes.long": 3,
  "e2e/data/file-remedies.long": 3,
  "e2e/observing/findings.long": 4,
  "e2e/ingress/floating-address.long": 2,
  "e2e/ingress/haproxy.long": 3,
  "e2e/data/volume-remedies.long": 1,
  "e2e/data/other-builders.long": 2,
  "e2e/workloads/overlapping-changes.long": 3,
  "e2e/data/overlapping-volumes.long": 3,
  "e2e/diagnosis/planted-faults-1.long": 9,
  "e2e/diagnosis/planted-faults-2.long": 9,
  "e2e/diagnosis/planted-faults-3.long": 9,
  "e2e/diagnosis/planted-oddities.long": 2,
  "e2e/security/policy-fail-closed.long": 2,
  "e2e/security/policy-mutants.long": 9,
  "e2e/security/policy-names.long": 2,
  "e2e/security/policy.long": 4,
  "e2e/nodes/recovery.long": 3,
  "e2e/ingress/route-failures.long": 2,
  "e2e/ingress/route-faults.long": 3,
  "e2e/ingress/routes.long": 4,
  "e2e/ingress/shared-ingress.long": 5,
  "e2e/nodes/silent-nodes.long": 2,
  "e2e/workloads/slow-start.long": 2,
  "e2e/clients/slow-clients.long": 2,
  "release/hosts/profiles": 12,
  "release/install/firewalls": 35,
  "release/install/https": 20,
  "release/install/tunnels": 7,
  "release/install/machine": 35,
  "release/install/shutdown": 35,
  "release/install/tutorial": 20,
  "vm:net/exec": 15,
};

const nameOf = (file: string): string => file.replace(/^test-cluster\/|\.test\.ts$/g, "");

const ofFile = (file: string): LongTest[] => {
  const suite = suiteOf(file);
  if (suite === "vm" || suite === "clients" || IN_MAKE_TEST.includes(suite)) return [];
  const known = BY_FILE[suite];
  if (known === undefined)
    throw new Error(`the suite ${suite} is missing in test-cluster/harness/runner/verify/long-tests.ts`);
  const name = nameOf(file);
  // Only the target installs the packages of virtual machines.
  const command =
    suite === "install"
      ? ["make", known.target, `FILES=${file}`]
      : ["node", "test-cluster/harness/runner/main.ts", file];
  return [
    { ...known, name, command, files: [file], share: 1 / SUITES[suite].jobs, minutes: MINUTES[name] ?? known.minutes },
  ];
};

/** The files of a folder of the product share one machine. Those in test-cluster/ start machines of their own. */
const inMachines = (testFiles: readonly string[]): LongTest[] => {
  const groupOf = (file: string): string => (file.startsWith("test-cluster/") ? nameOf(file) : dirname(file));
  return [...Map.groupBy(testFiles.filter(runsInMachine), groupOf)].map(([group, files]) => ({
    ...make(`vm:${group}`, MINUTES[`vm:${group}`] ?? MACHINE_MINUTES, "verify-vm"),
    command: ["make", "verify-vm", `FILES=${files.join(" ")}`],
    files,
  }));
};

export const isTestFile = (file: string): boolean => file.endsWith(".test.ts");

const TEST_CODE = "{test-cluster/**,**/testing/**}";
/** `make test` uses these all the time. */
const COMMON_TEST_CODE = "{test-cluster/e2e/fixture.ts,test-cluster/harness/{namespaces,images}/**,base/testing/**}";

const testCodeIn = (file: string, source: string): string[] =>
  [...source.matchAll(/ from "([#.][^"]*)"/g)]
    .map(([, name]) => (name!.startsWith("#") ? name!.slice(1) : join(dirname(file), name!)))
    .filter((imported) => matchesPath(imported, TEST_CODE) && !matchesPath(imported, COMMON_TEST_CODE));

/** @param files all files of the repository */
export const longTestsOf = (files: readonly string[], read: (file: string) => string): LongTest[] => {
  const testFiles = files.filter(isTestFile);
  const clients = {
    ...make("clients", 1, "test-clients"),
    files: testFiles.filter((file) => suiteOf(file) === "clients"),
  };
  return [...COMMANDS, clients, ...testFiles.flatMap(ofFile), ...inMachines(testFiles)].map((test) => ({
    ...test,
    files: [...test.files, ...test.files.flatMap((file) => testCodeIn(file, read(file)))],
  }));
};
