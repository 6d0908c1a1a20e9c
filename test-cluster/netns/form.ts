// Turns hosts into a cluster: starts agents, initializes the cluster, joins the nodes and loads images.
import { type TestCluster, tsctl } from "#test-cluster/netns/cluster.ts";
import type { NodeLayout } from "#test-cluster/netns/layout.ts";

const token = (cluster: TestCluster, role: "manager" | "worker"): string =>
  tsctl(cluster.layout.nodes[0]!, "cluster", "join-token", "--quiet", role).trim();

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

/**
 * Initializes the cluster on the first node and joins the others. The first `managers` nodes become managers. Nodes
 * communicate only over the address `family`.
 */
export const formCluster = async (
  cluster: TestCluster,
  managers: number,
  initFlags: readonly string[] = [],
  family: 4 | 6 = 4,
): Promise<void> => {
  const [first, ...others] = cluster.layout.nodes;
  const address = (node: NodeLayout): string => node[`ipv${family}`];
  const manager = family === 4 ? `${first!.ipv4}:2377` : `[${first!.ipv6}]:2377`;
  await Promise.all(cluster.layout.nodes.map((n) => cluster.startAgent(n.name)));
  tsctl(first!, "cluster", "init", "--advertise-addr", address(first!), ...initFlags);
  for (const [i, node] of others.entries()) {
    const secret = token(cluster, i + 1 < managers ? "manager" : "worker");
    join(node, "--advertise-addr", address(node), "--token", secret, manager);
  }
};

/** Loads images on all nodes. The option `images` of `createCluster` is faster. */
export const loadImages = (cluster: TestCluster, archives: readonly string[]): void => {
  for (const node of cluster.layout.nodes)
    for (const archive of archives) tsctl(node, "image", "load", "--quiet", "--input", archive);
};
