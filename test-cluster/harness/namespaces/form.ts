// Turns hosts into a cluster: starts agents, initializes the cluster, joins the nodes, and can load images.
import { polling, scaleTimeout, type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { type DatastoreKind, datastoreFromEnvironment } from "#test-cluster/harness/namespaces/datastore.ts";
import { startEtcd } from "#test-cluster/harness/namespaces/etcd.ts";
import { endpointOf, type NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

const token = (cluster: TestCluster, role: "manager" | "worker"): string =>
  tsctl(cluster.layout.nodes[0]!, "cluster", "join-token", "--quiet", role).trim();

const READY_MS = 120_000;

/** `init` and `join` return before the node has reported to the leader, and before a manager may vote. */
const untilReady = async ({ layout: { nodes }, kind }: TestCluster, managers: number): Promise<void> => {
  const ask = (...args: string[]): string => {
    try {
      return polling(() => tsctl(nodes[0]!, ...args)).trim();
    } catch (error) {
      return String(error);
    }
  };
  const ready = nodes.map(() => "Ready").join("\n");
  const deadline = Date.now() + scaleTimeout(READY_MS, kind);
  for (const [wanted, args] of [
    [ready, ["node", "ls", "--format", "{{.Status}}"]],
    [String(managers), ["cluster", "status", "--format", "{{.ReachableVoters}}"]],
  ] as const)
    for (let answer = ask(...args); answer !== wanted; answer = ask(...args)) {
      if (Date.now() > deadline) throw new Error(`the new cluster is not ready. tsctl ${args.join(" ")}: ${answer}`);
      await sleep(100);
    }
};

const ATTEMPTS = 10;

/** Joins a node. On a busy machine, a manager that has just started may not answer in time. Then the node tries again. */
const join = (node: NodeLayout, ...args: string[]): void => {
  for (let left = ATTEMPTS; ; left--) {
    try {
      tsctl(node, "cluster", "join", ...args);
      return;
    } catch (error) {
      const { stderr } = error as { stderr: string };
      if (stderr.includes("already part of")) return;
      if (left === 1 || !/no answer in time|connection was lost/.test(stderr)) throw error;
    }
  }
};

export type FormOptions = {
  /** Nodes communicate only over this address family. */
  readonly family?: 4 | 6;
  /** "etcd" starts three members, which `findEtcd` returns. The default is the variable DATASTORE. */
  readonly datastore?: DatastoreKind;
  /** Without it, the cluster gets --trusted-network, which saves time. The flag --tunnel implies it. */
  readonly hasDefaults?: boolean;
  /** Replaces those of the layout, for hosts with other addresses. */
  readonly nodes?: readonly (NodeLayout & { readonly joinFlags?: readonly string[] })[];
};

/**
 * Initializes the cluster on the first node and joins the others. The first `managers` nodes become managers.
 * Returns when all are ready.
 */
export const formCluster = async (
  cluster: TestCluster,
  managers: number,
  initFlags: readonly string[] = [],
  {
    family = 4,
    datastore = datastoreFromEnvironment(),
    nodes = cluster.layout.nodes,
    hasDefaults = initFlags.includes("--tunnel"),
  }: FormOptions = {},
): Promise<void> => {
  const [first, ...others] = nodes;
  const address = (node: NodeLayout): string => node[`ipv${family}`];
  const manager = endpointOf(first!, family, 2377);
  const etcdFlags = datastore === "etcd" ? (await startEtcd(cluster, { family })).flags : [];
  const networkFlags = hasDefaults ? [] : ["--trusted-network"];
  await Promise.all(cluster.layout.nodes.map((n) => cluster.startAgent(n.name)));
  tsctl(first!, "cluster", "init", "--advertise-addr", address(first!), ...etcdFlags, ...networkFlags, ...initFlags);
  for (const [i, node] of others.entries()) {
    const secret = token(cluster, i + 1 < managers ? "manager" : "worker");
    join(node, "--advertise-addr", address(node), "--token", secret, ...(node.joinFlags ?? []), manager);
  }
  await untilReady(cluster, managers);
};

/** Loads images on all nodes. The option `images` of `createCluster` is faster. */
export const loadImages = (cluster: TestCluster, archives: readonly string[]): void => {
  for (const node of cluster.layout.nodes)
    for (const archive of archives) tsctl(node, "image", "load", "--quiet", "--input", archive);
};
