// Routes while parts of the cluster fail. node1 is the manager, and the two others have a task each.
import { expect } from "chai";
import { eventually, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";
import { APP } from "#test-cluster/harness/routes/app/container.ts";
import type { Echo } from "#test-cluster/harness/routes/app/main.ts";
import { type Load, withoutLoss } from "#test-cluster/harness/routes/load/without-loss.ts";
import {
  endAgent,
  hasProxyRemains,
  proxyError,
  proxyPids,
  type Visitor,
  visit,
} from "#test-cluster/harness/routes/visitor.ts";

const URL = "https://shop.test/";
const ADDRESSES = ["192.168.33.1", "192.168.33.2", "192.168.33.3"] as const;
const LOAD: Load = { host: "shop.test", kinds: ["fresh", "kept", "http2", "websocket"], addresses: ADDRESSES };

describe("routes during failures", () => {
  let cluster: TestCluster;
  let visitor: Visitor;
  let listener: number;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const echoAt = (node: string): Echo => JSON.parse(visitor.curl(cluster.node(node).ipv4, URL));
  const reports = (node: string, error: RegExp): Promise<boolean> =>
    eventually(`${node} reports ${error}`, 20_000, () => error.test(proxyError(cluster, node) ?? "nothing"));
  const isHealthy = async (): Promise<void> => {
    for (const { name } of cluster.layout.nodes) {
      await reports(name, /^$/);
      const tasks = (): Set<string> => new Set(Array.from({ length: 6 }, () => echoAt(name).task));
      await eventually(`both tasks answer at ${name}`, 20_000, () => tasks().size === 2);
    }
  };

  before(async () => {
    cluster = await startCluster("tswroutefail", 33, 3, 1);
    listener = startInNode(cluster.node("node2"), ["busybox", "nc", "-l", "-p", "80"], "listener.log");
    await eventually("port 80 is taken", 5_000, () => cluster.onHost("node2", "ss", "-Hltn", "sport = 80") !== "");
    const flags = ["--mode=global", "--constraint=node.role==worker", "--restart-delay=1s", "--drain-timeout=1h"];
    at("service", "create", "--name=shop", "-p", "shop.test:8000/https", ...flags, ...APP);
    visitor = await visit(cluster);
  });
  after(() => cluster?.down());

  it("names the program that has port 80, and takes the port when it is free", async () => {
    await reports("node2", /port 80\/tcp of this host is in use by busybox/);
    await visitor.untilServed(URL);
    process.kill(listener);
    // The node itself tries once a minute.
    await eventually("the port is repaired", 5_000, () => at("net", "doctor", "--repair"));
    await isHealthy();
    await visitor.untilServed("http://shop.test/");
    at("net", "doctor");
  });

  it("repairs the proxy's link and the name of its namespace", async () => {
    const namespace = `${cluster.node("node1").dir}/run/netns/c-proxy-*`;
    for (const damage of ['nsenter --net="$1" ip link del eth0', 'umount "$1"; rm "$1"']) {
      cluster.onHost("node1", "sh", "-ec", `set -- ${namespace}; ${damage}`);
      at("net", "doctor", "--repair");
      await isHealthy();
    }
  });

  it("uses the other proxies on a node without HAProxy, which still runs and drains tasks", async () => {
    // A whiteout hides the program in the node's own mount namespace.
    const hide = 'mkdir "$0"; mknod "$0/haproxy" c 0 0; mount -t overlay -o "lowerdir=$0:/usr/sbin" overlay /usr/sbin';
    cluster.onHost("node3", "sh", "-ec", hide, `${cluster.node("node3").dir}/hidden`);
    cluster.onHost("node3", "kill", "-KILL", ...proxyPids(cluster, "node3").map(String));
    await reports("node3", /apt-get install haproxy/);
    await visitor.untilServed(URL);
    expect(echoAt("node3").headers["x-forwarded-for"]).to.equal(visitor.ipv4);
    await withoutLoss(visitor, { ...LOAD, kinds: ["fresh", "kept"] }, async () => {
      at("service", "update", "--force", "shop");
      cluster.onHost("node3", "umount", "--lazy", "/usr/sbin");
      await isHealthy();
    });
  });

  it("loses nothing while agents restart, with and without a manager", async () => {
    const { keptConnections } = await withoutLoss(visitor, LOAD, async () => {
      await endAgent(cluster, "node2", "TERM");
      await cluster.startAgent("node2");
      await endAgent(cluster, "node1", "KILL");
      await endAgent(cluster, "node3", "KILL");
      await cluster.startAgent("node3");
      await cluster.startAgent("node1");
      await isHealthy();
    });
    expect(keptConnections).to.equal(2 * ADDRESSES.length);
  });

  it("restarts a proxy with its keys without a manager, and forwards after a reboot", async () => {
    await endAgent(cluster, "node1", "KILL");
    await endAgent(cluster, "node2", "TERM");
    cluster.onHost("node2", "kill", "-KILL", ...proxyPids(cluster, "node2").map(String));
    await cluster.startAgent("node2");
    await cluster.kill("node3");
    // Hosts of namespaces keep their tmpfs.
    cluster.onHost("node3", "rm", "-r", `${cluster.node("node3").dir}/run/files/proxy`);
    await cluster.startAgent("node3");
    for (const node of ["node2", "node3"])
      await eventually(`${node} has a proxy`, 10_000, () => proxyPids(cluster, node).length > 0);
    await visitor.untilServed(URL);
    for (let i = 0; i < 6; i++) expect(echoAt("node3").headers["x-forwarded-for"]).to.equal(visitor.ipv4);
    await cluster.startAgent("node1");
    await isHealthy();
  });

  it("connects to another task after the loss of a node", async () => {
    // A request on a connection that a proxy already has to the lost task fails, since the task may have received it.
    for (const node of ["node1", "node2"]) {
      const sockets = [`--net=/proc/${proxyPids(cluster, node)[0]}/ns/net`, "ss", "-Htn", "state", "established"];
      await eventually("the proxy is idle", 10_000, () => cluster.onHost(node, "nsenter", ...sockets) === "");
    }
    // Otherwise its kernel would still refuse connections.
    cluster.setLink("node3", false);
    await cluster.kill("node3");
    for (let i = 0; i < 6; i++) for (const node of ["node1", "node2"]) expect(echoAt(node).url).to.equal("/");
  });

  it("leaves nothing of the proxy on a node that leaves", async () => {
    expect(hasProxyRemains(cluster, "node2")).to.equal(true);
    tsctl(cluster.node("node2"), "cluster", "leave");
    expect(hasProxyRemains(cluster, "node2")).to.equal(false);
  });

  it("ends the proxy when tswarm is uninstalled", async () => {
    const { dir, cgroup } = cluster.node("node1");
    await endAgent(cluster, "node1", "TERM");
    expect(proxyPids(cluster, "node1")).not.to.deep.equal([]);
    const folders = [`--data-dir=${dir}/data`, `--run-dir=${dir}/run`, `--cgroup-parent=${cgroup}/containers`];
    cluster.onHost("node1", `${ROOT}/bin/tswarm-agent`, ...folders, "--remove-containers");
    expect(hasProxyRemains(cluster, "node1")).to.equal(false);
  });
});
