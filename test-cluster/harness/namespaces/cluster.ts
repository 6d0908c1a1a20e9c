// A test cluster on one machine. Each host runs the real agent with the same flags as on a real machine. A bridge in a
// network namespace connects the hosts. They are either namespaces, which start immediately and share the kernel, or
// virtual machines with Debian's kernel, which can do and show more. Set TSWARM_TEST_CLUSTER=machines to use those.

import { AsyncLocalStorage } from "node:async_hooks";
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, resolve } from "node:path";
import { DEAD_END, unlessMissing } from "#base/node/files.ts";
import { isEmulated } from "#test-cluster/harness/machines/accelerator.ts";
import { machineHosts } from "#test-cluster/harness/machines/machine-hosts.ts";
import { diskFlags } from "#test-cluster/harness/namespaces/disk-flags.ts";
import {
  CLUSTERS_FOLDER,
  type ClusterLayout,
  layout,
  type NodeLayout,
} from "#test-cluster/harness/namespaces/layout.ts";
import { namespaceHosts } from "#test-cluster/harness/namespaces/namespace-hosts.ts";
import { addCpuSecondsOfCluster } from "#test-cluster/harness/namespaces/owner.ts";
import { cpuSecondsOf, killCgroup, removeCgroup, run } from "#test-cluster/harness/namespaces/system.ts";
import { runInThread } from "#test-cluster/harness/namespaces/tsctl-thread.ts";

export const ROOT = resolve(import.meta.dirname, "../../..");

const KINDS = { namespaces: namespaceHosts, machines: machineHosts } as const;
export type HostKind = keyof typeof KINDS;

const kindFromEnvironment = (): HostKind => {
  const kind = process.env.TSWARM_TEST_CLUSTER || "namespaces";
  if (!Object.hasOwn(KINDS, kind))
    throw new Error(`invalid TSWARM_TEST_CLUSTER=${kind}: must be ${Object.keys(KINDS).join(" or ")}`);
  return kind as HostKind;
};

/**
 * Returns how long to wait for something that takes at most `timeoutMs` on hosts of namespaces. Emulated machines are
 * about ten times slower.
 */
export const scaleTimeout = (timeoutMs: number, kind = kindFromEnvironment()): number =>
  kind === "machines" && isEmulated() ? 10 * timeoutMs : timeoutMs;

/** The saved state with which another process can continue to use the cluster. */
type Saved = {
  readonly name: string;
  readonly number: number;
  readonly count: number;
  readonly kind: HostKind;
  /** The folder that gets the logs of the nodes when the cluster is removed. */
  readonly logs?: string | undefined;
  /** See owner.ts. */
  readonly owner?: string | undefined;
};

/** The nodes share this machine with other tests, whose load must not change their findings. Later flags override it. */
const IGNORE_LOAD = "--overload-warning=off";

const statePath = (dir: string): string => join(dir, "cluster.json");
const environmentPath = ({ dir }: NodeLayout): string => join(dir, "environment.json");

/** Sets variables, each as NAME=VALUE, for all later starts of a node's agent. */
export const setAgentEnvironment = (node: NodeLayout, variables: readonly string[]): void =>
  writeFileSync(environmentPath(node), JSON.stringify(variables));

export type ClusterOptions = {
  readonly name: string;
  readonly number: number;
  readonly nodes: number;
  readonly logLevel?: string;
  /** The default is what the environment says. */
  readonly kind?: HostKind;
  /** Archives of the images that all nodes have from the start. */
  readonly images?: readonly string[];
};

export type TestCluster = {
  readonly layout: ClusterLayout;
  readonly kind: HostKind;
  readonly node: (name: string) => NodeLayout;
  /** Starts a node's machine again if it is off. */
  boot(name: string): Promise<void>;
  /** Starts the agent of a node and waits until its socket answers. Boots the node's machine first if it is off. */
  startAgent(name: string, ...flags: string[]): Promise<void>;
  /** Like `startAgent`, with the agent of the checkout in the folder `root`. */
  startAgentOf(root: string, name: string, ...flags: string[]): Promise<void>;
  /** The process id of a node's agent on its host, or 0 if it is not running. */
  agentPid(name: string): number;
  managerPid(name: string): number;
  /** Returns the command line that runs a program on a node's host. */
  command(name: string, command: string, ...args: string[]): string[];
  /** Runs a program on a node's host, and returns its stdout. */
  onHost(name: string, command: string, ...args: string[]): string;
  /**
   * Kills everything that runs on a node's host, as a power failure would. Its disk remains. A machine's disk loses all
   * writes that were not flushed.
   */
  kill(name: string): Promise<void>;
  /** Connects or disconnects a node's network link. */
  setLink(name: string, up: boolean): void;
  down(): Promise<void>;
};

const makeSwitch = ({ switchNetns: ns }: ClusterLayout): void => {
  run("ip", ["netns", "add", ns]);
  run("ip", ["-n", ns, "link", "add", "br0", "type", "bridge", "forward_delay", "0", "mcast_snooping", "0"]);
  run("ip", ["-n", ns, "link", "set", "br0", "up"]);
};

/** Appends the logs of agents and of etcd to files in `folder`, if that exists. */
export const keepLogs = ({ nodes, etcdHosts }: ClusterLayout, folder: string): void => {
  const keep = (name: string, log: string): void => {
    if (existsSync(log) && existsSync(folder)) appendFileSync(join(folder, `${name}.log`), readFileSync(log));
  };
  for (const { name, dir } of nodes) keep(name, join(dir, "agent.log"));
  for (const { name, dir } of etcdHosts) keep(name, join(dir, "etcd.log"));
};

/** Other processes create and remove clusters in `folder` at the same time. */
const removeIfEmpty = (folder: string): void => {
  try {
    rmdirSync(folder);
  } catch (error) {
    if (!["ENOTEMPTY", "ENOENT"].includes((error as NodeJS.ErrnoException).code ?? "")) throw error;
  }
};

const attach = (saved: Saved, logLevel: string): TestCluster => {
  const cluster = layout(saved.name, saved.number, saved.count);
  const hosts = KINDS[saved.kind];
  const find = (name: string): NodeLayout => {
    const node = cluster.nodes.find((n) => n.name === name);
    if (node === undefined) throw new Error(`cluster ${saved.name} has no ${name}`);
    return node;
  };
  const command: TestCluster["command"] = (name, ...words) => hosts.command(find(name), words);
  const startAgentOf: TestCluster["startAgentOf"] = async (root, name, ...flags) => {
    const node = find(name);
    await hosts.boot(cluster, node);
    return hosts.startAgent(node, [
      ...(existsSync(environmentPath(node)) ? ["env", ...JSON.parse(readFileSync(environmentPath(node), "utf8"))] : []),
      join(root, "bin/tswarm-agent"),
      `--data-dir=${join(node.dir, "data")}`,
      `--run-dir=${join(node.dir, "run")}`,
      `--cgroup-parent=${node.cgroup}/containers`,
      `--hostname=${node.name}`,
      `--log-level=${logLevel}`,
      // Earlier versions don't have these flags.
      ...(root === ROOT ? [...diskFlags(node.dir), IGNORE_LOAD] : []),
      ...flags,
    ]);
  };

  return {
    layout: cluster,
    kind: saved.kind,
    node: find,
    agentPid: (name) => hosts.agentPid(find(name)),
    managerPid: (name) => hosts.managerPid(find(name)),
    boot: (name) => hosts.boot(cluster, find(name)),
    startAgent: (name, ...flags) => startAgentOf(ROOT, name, ...flags),
    startAgentOf,
    command,
    onHost(name, ...words) {
      const [program, ...args] = command(name, ...words);
      return run(program!, args);
    },
    kill: (name) => hosts.kill(find(name)),
    setLink(name, up) {
      run("ip", ["-n", cluster.switchNetns, "link", "set", find(name).port, up ? "up" : "down"]);
    },
    async down() {
      await killCgroup(cluster.cgroup);
      if (saved.owner !== undefined) addCpuSecondsOfCluster(saved.owner, cpuSecondsOf(cluster.cgroup));
      await removeCgroup(cluster.cgroup);
      const existing = new Set(
        run("ip", ["netns", "list"])
          .split("\n")
          .map((line) => line.split(" ", 1)[0]),
      );
      const ofHosts = [...cluster.nodes, ...cluster.etcdHosts].map((host) => host.netns);
      for (const ns of [...ofHosts, cluster.switchNetns]) if (existing.has(ns)) run("ip", ["netns", "del", ns]);
      if (saved.logs !== undefined) keepLogs(cluster, saved.logs);
      rmSync(cluster.dir, { recursive: true, force: true });
      removeIfEmpty(dirname(cluster.dir));
    },
  };
};

/** Creates the hosts. Their agents are not started. */
export const createCluster = async ({
  name,
  number,
  nodes,
  logLevel = "info",
  kind = kindFromEnvironment(),
  images = [],
}: ClusterOptions): Promise<TestCluster> => {
  if (process.getuid?.() !== 0) throw new Error("a test cluster needs root: run the command with sudo");
  const cluster = layout(name, number, nodes);
  if (existsSync(statePath(cluster.dir))) {
    const { root = ROOT } = JSON.parse(readFileSync(statePath(cluster.dir), "utf8"));
    throw new Error(`cluster ${name} already exists, created from ${root}: run \`make down NAME=${name}\` first`);
  }
  mkdirSync(cluster.dir, { recursive: true });
  // Save this first, so that `down` can clean up whatever is created from here on.
  const logs = process.env.TSWARM_TEST_LOGS ? join(process.env.TSWARM_TEST_LOGS, name) : undefined;
  if (logs !== undefined) mkdirSync(logs, { recursive: true });
  const saved = { name, number, count: nodes, kind, root: ROOT, logs, owner: process.env.TSWARM_TEST_OWNER };
  writeFileSync(statePath(cluster.dir), JSON.stringify(saved));
  makeSwitch(cluster);
  const hosts = KINDS[kind];
  await hosts.prepare(cluster, images);
  for (const node of cluster.nodes) mkdirSync(join(node.dir, "run"), { recursive: true });
  await Promise.all(cluster.nodes.map((node) => hosts.start(cluster, node)));
  return attach(saved, logLevel);
};

/** Returns the cluster with this name, or undefined if there is none. */
export const findCluster = (name: string, logLevel = "info"): TestCluster | undefined => {
  const path = statePath(layout(name, 1, 0).dir);
  return existsSync(path) ? attach(JSON.parse(readFileSync(path, "utf8")), logLevel) : undefined;
};

const allSaved = (): Saved[] =>
  (unlessMissing(() => readdirSync(CLUSTERS_FOLDER)) ?? []).flatMap((name) => {
    // Other processes create and remove clusters meanwhile.
    const text = unlessMissing(() => readFileSync(statePath(join(CLUSTERS_FOLDER, name)), "utf8"), DEAD_END);
    return text ? JSON.parse(text) : [];
  });

/** The clusters of this owner, and of all owners below it. */
export const clustersOf = (owner: string): TestCluster[] =>
  allSaved()
    .filter((saved) => `${saved.owner}/`.startsWith(`${owner}/`))
    .map((saved) => attach(saved, "info"));

/** The first number from `first` on that no cluster on this machine has. */
export const freeClusterNumber = (first: number): number => {
  const taken = new Set(allSaved().map(({ number }) => number));
  let number = first;
  while (taken.has(number)) number++;
  return number;
};

const isPolling = new AsyncLocalStorage<true>();

/** While `ask` runs, `tsctl` makes its gRPC calls from this process. Polls would otherwise take most of the CPU time. */
export const polling = <T>(ask: () => T): T => isPolling.run(true, ask);

/** Runs `tsctl` against one node and returns its output. */
export const tsctl = ({ socket }: NodeLayout, ...args: string[]): string => {
  const timeout = scaleTimeout(180_000);
  if (isPolling.getStore()) return runInThread({ socket, args }, timeout);
  return run(join(ROOT, "bin/tsctl"), ["--host", `unix:${socket}`, ...args], { timeout });
};
