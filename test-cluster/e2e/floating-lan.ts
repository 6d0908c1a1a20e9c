// Observes floating addresses of a test cluster, and cuts nodes off.
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

/** The nodes whose kernel has the address. */
export const nodesWith = (cluster: TestCluster, address: string): string[] =>
  cluster.layout.nodes
    .filter(({ netns }) => run("ip", ["-n", netns, "-o", "addr", "show", "to", address]) !== "")
    .map(({ name }) => name);

/** Unlike with `setLink`, the node keeps its carrier, and so gets no hint. */
export const setSwitched = (cluster: TestCluster, node: string, isSwitched: boolean): void => {
  const change = isSwitched ? ["master", "br0"] : ["nomaster"];
  run("ip", ["-n", cluster.layout.switchNetns, "link", "set", cluster.node(node).port, ...change]);
};

/** A bridge otherwise has the MAC of one of its ports, and changes it when that port is removed. */
export const fixSwitchMac = ({ layout }: TestCluster): void =>
  void run("ip", ["-n", layout.switchNetns, "link", "set", "br0", "address", "02:00:00:00:00:fe"]);
