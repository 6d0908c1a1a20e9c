// A cluster with the ingress subnet of earlier versions, whose second node also has an address in it.
import { expect } from "chai";
import { eventually, list, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const CLIENT = "10.0.5.9";

describe("address ranges of a cluster", () => {
  let cluster: TestCluster;
  const run = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const ingressSubnets = (): string => run("network", "inspect", "ingress");
  const served = (node: string, ...args: string[]): Promise<string> =>
    eventually(`an answer on ${node}`, 5_000, () => cluster.onHost(node, "curl", "-fsS", "-m", "2", ...args));

  before(async () => {
    cluster = await startCluster("tswranges", 160, 2, 1, ["--ingress-subnet", "10.0.0.0/16"]);
    const onNode2 = ["--constraint", "node.hostname==node2"];
    run("service", "create", "--name", "web", "-p", "8080:80", ...onNode2, "localhost/web:1");
  });
  after(() => cluster?.down());

  it("serves a client with an address of the ingress subnet from another node", async () => {
    expect(ingressSubnets()).to.include("10.0.0.0/16");
    const [node1, node2] = [cluster.node("node1"), cluster.node("node2")];
    cluster.onHost("node2", "ip", "addr", "add", CLIENT, "dev", "lo");
    cluster.onHost("node1", "ip", "route", "replace", "default", "via", node2.ipv4);
    await served("node2", "--interface", CLIENT, `http://${node1.ipv4}:8080/`);
    cluster.onHost("node1", "ping", "-c1", "-W10", CLIENT);
  });

  it("lets a node have another transit range, which networks then avoid", async () => {
    process.kill(cluster.agentPid("node1"), "SIGTERM");
    await eventually("the end of the agent", 5_000, () => cluster.agentPid("node1") === 0);
    await cluster.startAgent("node1", "--transit-range", "172.31.240.0/20");
    const addresses = (): string => cluster.onHost("node1", "ip", "-4", "addr", "show", "tse4096");
    await eventually("the new address", 5_000, () => addresses().includes("172.31.240.0/31"));
    await served("node1", "http://127.0.0.1:8080/");
    await eventually("the report", 10_000, () => run("node", "inspect", "node1").includes("172.31.240.0/20"));
    expect(refused(cluster, "node1", "network", "create", "--subnet", "172.31.241.0/24", "n")).to.include("overlaps");
  });

  it("moves the ingress network as the manual says", async () => {
    run("service", "update", "--publish-rm", "8080:80", "web");
    await eventually("the removal", 10_000, () => run("network", "rm", "--force", "ingress") !== "");
    run("network", "create", "--ingress", "--ipv6", "ingress");
    run("service", "update", "--publish-add", "8080:80", "web");
    expect(ingressSubnets()).to.include("198.19.0.0/16");
    for (const { Hostname } of list(cluster, "node1", "node", "ls")) await served(Hostname!, "http://127.0.0.1:8080/");
  });

  it("refuses the node's own LAN as the ingress subnet, and then accepts another one", () => {
    const node2 = cluster.node("node2");
    tsctl(node2, "cluster", "leave", "--force");
    const init = ["cluster", "init", "--trusted-network", "--advertise-addr", node2.ipv4, "--ingress-subnet"];
    expect(refused(cluster, "node2", ...init, "192.168.160.0/24")).to.include("a route of this host");
    tsctl(node2, ...init, "172.29.0.0/20");
  });

  it("uses a spare pool soon after a manager gets a route to 10.0.0.0/8", async () => {
    cluster.onHost("node1", "ip", "route", "add", "10.0.0.0/8", "via", cluster.node("node2").ipv4);
    await eventually("the report", 2_000, () => run("node", "inspect", "node1").includes("10.0.0.0/8"));
    run("network", "create", "late");
    expect(run("network", "inspect", "late")).to.include("172.24.0.0/24");
  });

  it("chooses other pools on a host that routes 10.0.0.0/8, and accepts a part of that route later", () => {
    const [node1, node2] = [cluster.node("node1"), cluster.node("node2")];
    const subnetOfNew = (name: string): string => {
      tsctl(node2, "network", "create", name);
      return tsctl(node2, "network", "inspect", name);
    };
    tsctl(node2, "cluster", "leave", "--force");
    cluster.onHost("node2", "ip", "route", "add", "10.0.0.0/8", "via", node1.ipv4);
    const init = ["cluster", "init", "--trusted-network", "--advertise-addr", node2.ipv4];
    expect(refused(cluster, "node2", ...init, "--default-addr-pool", "10.0.0.0/8")).to.include(
      "--default-addr-pool: no /24 is free in 10.0.0.0/8, which overlaps 10.0.0.0/8 of a route of this host",
    );
    tsctl(node2, ...init);
    expect(subnetOfNew("first")).to.include("172.24.0.0/24");
    const spare = ["172.24.0.0/14", "198.18.0.0/16"].flatMap((pool) => ["--default-addr-pool-rm", pool]);
    tsctl(node2, "cluster", "update", "--default-addr-pool", "10.200.0.0/16", ...spare);
    expect(subnetOfNew("second")).to.include("10.200.0.0/24");
    expect(tsctl(node2, "network", "inspect", "first")).to.include("172.24.0.0/24");
  });
});
