// A cluster of three managers and two workers with default timers, and a web service that is spread over it.
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { type ClusterOptions, type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster, loadImages } from "#test-cluster/harness/namespaces/form.ts";
import { cgroupRoots } from "#test-cluster/harness/namespaces/system.ts";
import { withHosts } from "../cluster.ts";
import { MANAGERS } from "../engine-nodes.ts";

const NODES = MANAGERS + 2;
export const REPLICAS = 2 * NODES;
export const PUBLISHED_PORT = 8080;
export const IMAGE = "localhost/web:1";

/** Runs tsctl on the first manager. The words of `line` must not contain spaces. */
export const command = (cluster: TestCluster, line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));

/** Returns when all replicas run. */
export const createWeb = (cluster: TestCluster): void => {
  const flags = `--replicas ${REPLICAS} --network app --publish ${PUBLISHED_PORT}:80 --update-monitor 100ms`;
  command(cluster, `service create --name web ${flags} ${IMAGE}`);
};

/** The CPU weight of an ordinary process, in cgroup v1 and v2. */
const PROCESS_WEIGHTS = { "cpu.shares": 1_024, "cpu.weight": 100 };

/** Gives the cluster the weight of one process for each agent and manager. By default all of them together count as one. */
const weighAsProcesses = ({ layout }: TestCluster): void => {
  for (const root of cgroupRoots())
    for (const [file, weight] of Object.entries(PROCESS_WEIGHTS)) {
      const path = join(root, layout.cgroup, file);
      if (existsSync(path)) writeFileSync(path, String(weight * (NODES + MANAGERS)));
    }
};

export const withSite = (
  identity: Pick<ClusterOptions, "name" | "number">,
  work: (cluster: TestCluster) => Promise<void>,
  hasDefaults = false,
): Promise<void> => {
  const prepare = async (cluster: TestCluster): Promise<void> => {
    const { images } = await ensureImages();
    weighAsProcesses(cluster);
    await formCluster(cluster, MANAGERS, [], { hasDefaults });
    loadImages(cluster, [images.find(({ name }) => name === IMAGE)!.archive]);
    command(cluster, "network create --driver overlay app");
    await work(cluster);
  };
  return withHosts(NODES, prepare, identity);
};
