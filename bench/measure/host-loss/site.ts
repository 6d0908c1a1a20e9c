// A cluster of three managers and two workers with default timers, and a web service that is spread over it.
import { ensureImages } from "#test-cluster/images/images.ts";
import { type ClusterOptions, type TestCluster, tsctl } from "#test-cluster/netns/cluster.ts";
import { formCluster, loadImages } from "#test-cluster/netns/form.ts";
import { withHosts } from "../cluster.ts";
import { MANAGERS } from "../engine-nodes.ts";

const NODES = MANAGERS + 2;
export const REPLICAS = 2 * NODES;
export const PUBLISHED_PORT = 8080;
const IMAGE = "localhost/web:1";

/** Runs tsctl on the first manager. The words of `line` must not contain spaces. */
export const command = (cluster: TestCluster, line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));

/** Returns when all replicas run. */
export const createWeb = (cluster: TestCluster): void => {
  const flags = `--replicas ${REPLICAS} --network app --publish ${PUBLISHED_PORT}:80 --update-monitor 100ms`;
  command(cluster, `service create --name web ${flags} ${IMAGE}`);
};

export const withSite = (
  identity: Pick<ClusterOptions, "name" | "number">,
  work: (cluster: TestCluster) => Promise<void>,
): Promise<void> => {
  const prepare = async (cluster: TestCluster): Promise<void> => {
    const { images } = await ensureImages();
    await formCluster(cluster, MANAGERS);
    loadImages(cluster, [images.find(({ name }) => name === IMAGE)!.archive]);
    command(cluster, "network create --driver overlay app");
    await work(cluster);
  };
  return withHosts(NODES, prepare, identity);
};
