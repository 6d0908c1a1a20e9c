// The files in one-node/ share a cluster, and so do those in two-nodes/. Each file finds it empty.
import { eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const clusters = new Map<number, TestCluster>();

after(async () => {
  for (const cluster of clusters.values()) await cluster.down();
});

/** Removes all services, containers, volumes and networks. Images remain. */
const empty = (cluster: TestCluster): Promise<boolean> => {
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const ids = (...args: string[]): string[] => list(cluster, "node1", ...args).map(({ ID }) => ID!);
  return eventually("the shared cluster is empty", 30_000, () => {
    for (const id of ids("service", "ls")) at("service", "rm", "--detach", id);
    for (const id of ids("ps", "--all", "--filter", "is-task=false")) at("rm", "--force", id);
    if (ids("ps", "--all").length > 0) return false;
    at("network", "prune", "--force");
    at("volume", "prune", "--all", "--force");
    return list(cluster, "node1", "volume", "ls").length === 0;
  });
};

/** Returns a cluster in which node1 is the only manager. A test may restart agents, but must leave them running. */
export const sharedCluster = async (nodes: 1 | 2): Promise<TestCluster> => {
  const cluster = clusters.get(nodes);
  if (cluster === undefined) clusters.set(nodes, await startCluster(`tswshared${nodes}`, 100 + nodes, nodes, 1));
  else await empty(cluster);
  return clusters.get(nodes)!;
};
