// A client of routes on the switch of a test cluster, so outside of all nodes.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";
import { eventually, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { cgroupProcesses, run } from "#test-cluster/harness/namespaces/system.ts";

export type Visitor = {
  readonly ipv4: string;
  readonly ipv6: string;
  /** The argument of nsenter that enters its namespace. */
  readonly enter: string;
  /** The file with the cluster's local CA. */
  readonly ca: string;
  /** Requests a URL from a node's address. Throws unless the certificate is valid and the status is below 400. */
  curl(address: string, url: string, ...flags: string[]): string;
  /** Waits until all nodes serve the URL. */
  untilServed(url: string, ...flags: string[]): Promise<void>;
};

export const curlArgs = (address: string, url: string): string[] => [
  ...["--silent", "--show-error", "--fail", "--noproxy", "*", "--max-time", "20"],
  ...["--connect-to", `::${address.includes(":") ? `[${address}]` : address}:`, url],
];

/** The cluster must have a route with a local name. */
export const visit = async ({ layout: { nodes, dir, switchNetns } }: TestCluster): Promise<Visitor> => {
  const first = nodes[0]!;
  const [ipv4, ipv6] = [first.ipv4.replace(/1$/, "200"), first.ipv6.replace(/1$/, "200")];
  run("ip", ["-n", switchNetns, "addr", "replace", `${ipv4}/24`, "dev", "br0"]);
  run("ip", ["-n", switchNetns, "addr", "replace", `${ipv6}/64`, "dev", "br0", "nodad"]);
  const ca = join(dir, "local-ca.pem");
  writeFileSync(ca, await eventually("the local CA exists", 10_000, () => tsctl(first, "route", "ca")));
  const enter = `--net=/run/netns/${switchNetns}`;
  const curl: Visitor["curl"] = (address, url, ...flags) =>
    run("nsenter", [enter, "curl", "--cacert", ca, ...curlArgs(address, url), ...flags]);
  const untilServed: Visitor["untilServed"] = async (url, ...flags) => {
    for (const node of nodes)
      await eventually(`${node.name} serves ${url}`, 10_000, () => curl(node.ipv4, url, ...flags));
  };
  return { ipv4, ipv6, enter, ca, curl, untilServed };
};

export const proxyPids = (cluster: TestCluster, node: string): number[] =>
  cgroupProcesses(cluster.node(node).cgroup)
    .filter((pid) => attempt(() => readFileSync(`/proc/${pid}/comm`, "utf8")) === "haproxy\n")
    .toSorted();

/** Whether a node has a process, keys or a port of the proxy. */
export const hasProxyRemains = (cluster: TestCluster, node: string): boolean =>
  proxyPids(cluster, node).length > 0 ||
  cluster.onHost(node, "ls", `${cluster.node(node).dir}/run/files`).includes("proxy") ||
  cluster.onHost(node, "nft", "list", "ruleset").includes("tcp_443");

/** What the node reports about its proxy: "" if it works. */
export const proxyError = (cluster: TestCluster, node: string): string | undefined => {
  const { proxy } = JSON.parse(tsctl(cluster.node("node1"), "node", "inspect", node))[0].description;
  return proxy && (proxy.error ?? "");
};

export const endAgent = async (cluster: TestCluster, node: string, signal: "KILL" | "TERM"): Promise<void> => {
  const pid = cluster.agentPid(node);
  if (pid === 0) throw new Error(`the agent of ${node} does not run`);
  cluster.onHost(node, "kill", `-${signal}`, String(pid));
  await eventually("the agent has ended", 5_000, () => cluster.agentPid(node) + cluster.managerPid(node) === 0);
};
