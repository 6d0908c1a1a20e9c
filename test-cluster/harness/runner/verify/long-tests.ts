// The only list of the tests that `make test` leaves out. `make verify`, `make verify-release` and `make verify-changed` run them.
import { dirname, join } from "node:path";
import { matchesPath } from "#test-cluster/harness/runner/matches-path.ts";
import { runsInMachine, type SuiteName, suiteOf } from "#test-cluster/harness/runner/suites.ts";
import { CALM, LOADS, type Load } from "#test-cluster/harness/runner/verify/loads.ts";

export const TARGETS = ["verify", "verify-release"] as const;
export type Target = (typeof TARGETS)[number];

export type LongTest = Load & {
  readonly name: string;
  /** `verify` tests each behaviour once. `verify-release` has installation, emulated machines and repeats. */
  readonly target: Target;
  readonly command: readonly string[];
  /** The target of the Makefile that installs what it needs. */
  readonly setup: string;
  /** Its test files, and the test code that they import. A change of one of them selects it. */
  readonly files: readonly string[];
};

const USUAL = { setup: "long-test-packages", files: [], cores: 0.5, spareCores: 0, minutes: 1 };
const COMPUTES = { cores: 1 };
const ALONE = { spareCores: Number.POSITIVE_INFINITY };
/** A machine has one core. */
const IN_MACHINE = { ...COMPUTES, target: "verify-release", setup: "vm-test-packages" } as const;
/** They share build/commits, and the tests of upgrades also share the name of their cluster. */
const EARLIER_COMMITS = { lock: "earlier commits" };

const RUNNER = "node test-cluster/harness/runner/main.ts";
const MACHINE = "node test-cluster/harness/machines/main.ts test";
const SIMULATORS = "node test-cluster/simulators";
const BUILDS = `bin/tswarm-private-mounts ${SIMULATORS}/builds`;
const INTERRUPTIONS = "node test-cluster/faults/interruptions/main.ts";
const NEMESIS = "node test-cluster/faults/nemesis/main.ts --minutes 8";
const UPGRADE = "node test-cluster/release/upgrade/main.ts";
const DAMAGE = "net/exec/random-damage.test.ts net/exec/backend-sets.test.ts";
const BPF = "net/policy/policy.kernel.test.ts net/flows/counter.kernel.test.ts net/exec/policer.kernel.test.ts";

const commandOf =
  (target: Target) =>
  (name: string, minutes: number, line: string, more: Partial<LongTest> = {}): LongTest => ({
    ...USUAL,
    name,
    target,
    minutes,
    command: line.split(" "),
    ...more,
  });
const always = commandOf("verify");
const beforeRelease = commandOf("verify-release");

/** These go on with further seeds where another test stops, or repeat it with other settings. No change selects them. */
export const isVariant = ({ name }: LongTest): boolean => /:more$|^(thorough|etcd)\//.test(name);

const COMMANDS: readonly LongTest[] = [
  always("raft", 1, `${SIMULATORS}/raft/main.ts --jobs 1 --first 101 --seeds 100`, COMPUTES),
  always("control", 2, `${SIMULATORS}/control-plane/main.ts --first 11 --seeds 30`, COMPUTES),
  always("operators", 2, `${SIMULATORS}/operators/main.ts --first 21 --seeds 40`, COMPUTES),
  always("careless", 2, `${SIMULATORS}/operators/main.ts --careless --first 11 --seeds 40`, COMPUTES),
  always("builds", 4, `${BUILDS}/main.ts --seeds 1-200`, COMPUTES),
  always("build-cache", 3, `${BUILDS}/changes.ts --seeds 1-100`, COMPUTES),
  always("interruptions", 8, `${INTERRUPTIONS} --steps 10 --kills 1 --containers 30`, { lock: "interruptions" }),
  always("upgrade:latest", 12, `${UPGRADE} --from c957b8e4`, { ...EARLIER_COMMITS, ...CALM, ...COMPUTES }),

  beforeRelease("upgrade:0.3.0", 15, `${UPGRADE} --from 88d3740b`, { ...EARLIER_COMMITS, ...ALONE }),
  beforeRelease("upgrade:0.2.0", 2, `${UPGRADE} --from 57c607c2`, EARLIER_COMMITS),
  beforeRelease("upgrade:format-2", 2, `${UPGRADE} --from b30b4d39`, EARLIER_COMMITS),
  beforeRelease("upgrade:format-1", 2, `${UPGRADE} --from f043f2a0`, EARLIER_COMMITS),
  beforeRelease("raft:more", 23, `${SIMULATORS}/raft/main.ts --jobs 1 --first 201 --seeds 2800`, COMPUTES),
  beforeRelease("control:more", 50, `${SIMULATORS}/control-plane/main.ts --first 41 --seeds 960`, COMPUTES),
  beforeRelease("operators:more", 60, `${SIMULATORS}/operators/main.ts --first 61 --seeds 1940`, COMPUTES),
  beforeRelease("careless:more", 20, `${SIMULATORS}/operators/main.ts --careless --first 51 --seeds 450`, COMPUTES),
  beforeRelease("builds:more", 35, `${BUILDS}/main.ts --seeds 201-2000`, COMPUTES),
  beforeRelease("build-cache:more", 25, `${BUILDS}/changes.ts --seeds 101-1000`, COMPUTES),
  beforeRelease("interruptions:more", 35, INTERRUPTIONS, { lock: "interruptions" }),
  beforeRelease(
    "fuzz:more",
    5,
    `env FUZZ_SECONDS=300 FUZZ_SEED=2 ${RUNNER} test-cluster/faults/fuzz/decoders.test.ts`,
    COMPUTES,
  ),
  beforeRelease("properties", 5, `env THOROUGH=1 ${RUNNER} unit`, ALONE),
  beforeRelease("network", 20, `env ROUNDS=100 STRIDE=1 ${RUNNER} --long ${DAMAGE}`),
  beforeRelease("nemesis", 9, NEMESIS, ALONE),
  beforeRelease("nemesis:agents", 9, `${NEMESIS} --agents`, ALONE),
  beforeRelease("nemesis:etcd", 9, `env DATASTORE=etcd ${NEMESIS}`, ALONE),
  beforeRelease("clusters:thorough", 9, `env THOROUGH=1 ${RUNNER} clusters`, ALONE),
  beforeRelease("clusters:etcd", 9, `env DATASTORE=etcd ${RUNNER} clusters`, ALONE),
  beforeRelease("bpf", 4, `env TSWARM_TEST_KERNEL=trixie ${MACHINE} ${BPF}`, IN_MACHINE),
];

/** The suites whose files run one by one. */
const BY_FILE: Partial<Record<SuiteName, Partial<LongTest>>> = {
  scenarios: { minutes: 2 },
  long: {},
  hosts: {},
  fuzz: COMPUTES,
  scale: ALONE,
  faults: CALM,
  mutants: { ...COMPUTES, target: "verify-release", minutes: 10 },
  install: { ...COMPUTES, target: "verify-release", setup: "install-test-packages", minutes: 5 },
};
const IN_MAKE_TEST: readonly string[] = ["unit", "simulators", "components", "clusters"];

/** Each of these files repeats the test in its comment with further rows, seeds, mutants or programs. */
const REPEATS: readonly string[] = [
  "e2e/diagnosis/planted-faults-*.long", // e2e/diagnosis/planted-faults
  "e2e/security/policy{,-mutants}.long", // e2e/security/policy
  "e2e/data/newer-restic.long", // e2e/data/{storage-faults,damaged-backups}.long
  "release/hosts/profiles", // e2e/networks/host-profiles
];

const nameOf = (file: string): string => file.replace(/^test-cluster\/|\.test\.ts$/g, "");

const ofFile = (file: string): LongTest[] => {
  const suite = suiteOf(file);
  if (suite === "vm" || suite === "clients" || IN_MAKE_TEST.includes(suite)) return [];
  const ofSuite = BY_FILE[suite];
  if (ofSuite === undefined)
    throw new Error(`the suite ${suite} is missing in test-cluster/harness/runner/verify/long-tests.ts`);
  const name = nameOf(file);
  const create = REPEATS.some((glob) => matchesPath(name, glob)) ? beforeRelease : always;
  return [create(name, USUAL.minutes, `${RUNNER} ${file}`, { ...ofSuite, files: [file] })];
};

/** The files of a folder of the product share one machine. Those in test-cluster/ start machines of their own. */
const inMachines = (testFiles: readonly string[]): LongTest[] => {
  const groupOf = (file: string): string => (file.startsWith("test-cluster/") ? nameOf(file) : dirname(file));
  return [...Map.groupBy(testFiles.filter(runsInMachine), groupOf)].map(([group, files]) =>
    beforeRelease(`vm/${group}`, 3, `${MACHINE} ${files.join(" ")}`, { ...IN_MACHINE, files }),
  );
};

const withNewestClients = (testFiles: readonly string[]): LongTest => {
  const files = testFiles.filter((file) => suiteOf(file) === "clients");
  return always("clients", 1, `${RUNNER} clients`, { ...COMPUTES, files });
};

const withNewerNftables = (testFiles: readonly string[]): LongTest => {
  const files = testFiles.filter((file) => matchesPath(file, "net/{exec/*,kernel/nft*}") && suiteOf(file) !== "vm");
  const line = `test-cluster/release/hosts/with-debian.sh trixie ${RUNNER} ${files.join(" ")}`;
  return beforeRelease("nftables", 4, line, { ...ALONE, setup: IN_MACHINE.setup });
};

export const isTestFile = (file: string): boolean => file.endsWith(".test.ts");

const TEST_CODE = "{test-cluster/**,**/testing/**}";
/** `make test` uses these all the time. */
const COMMON_TEST_CODE = "{test-cluster/e2e/fixture.ts,test-cluster/harness/{namespaces,images}/**,base/testing/**}";

const testCodeIn = (file: string, source: string): string[] =>
  [...source.matchAll(/ from "([#.][^"]*)"/g)]
    .map(([, name]) => (name!.startsWith("#") ? name!.slice(1) : join(dirname(file), name!)))
    .filter((imported) => matchesPath(imported, TEST_CODE) && !matchesPath(imported, COMMON_TEST_CODE));

/** The same file with the product's default timers and all repetitions, and a scenario also with the state in etcd. */
const variantsOf = (test: LongTest): LongTest[] => {
  const [file] = test.files;
  if (test.target !== "verify" || !test.name.startsWith("e2e/")) return [];
  const variant = (folder: string, variable: string): LongTest => ({
    ...test,
    name: `${folder}/${test.name}`,
    target: "verify-release",
    command: ["env", variable, ...test.command],
    files: [],
    // The variants give their clusters the same name.
    lock: test.lock ?? test.name,
  });
  const inEtcd = suiteOf(file!) === "scenarios" ? [variant("etcd", "DATASTORE=etcd")] : [];
  return [variant("thorough", "THOROUGH=1"), ...inEtcd];
};

/** @param files all files of the repository */
export const longTestsOf = (files: readonly string[], read: (file: string) => string): LongTest[] => {
  const testFiles = files.filter(isTestFile);
  const tests = [
    ...COMMANDS,
    withNewestClients(testFiles),
    withNewerNftables(testFiles),
    ...testFiles.flatMap(ofFile),
    ...inMachines(testFiles),
  ];
  const complete = tests.map((test) => {
    const imported = test.files.flatMap((file) => testCodeIn(file, read(file)));
    const lock = imported.includes("test-cluster/release/upgrade/builds.ts") ? EARLIER_COMMITS : {};
    return { ...test, ...lock, ...LOADS[test.name], files: [...test.files, ...imported] };
  });
  return [...complete, ...complete.flatMap(variantsOf)];
};
