import { expect } from "chai";
import { eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

describe("a leader that reaches etcd, but no other node", () => {
  let cluster: TestCluster;
  before(async () => {
    cluster = await startCluster("tswetcdcut", 55, 3, 2, [], { datastore: "etcd" });
  });
  after(() => cluster?.down());

  it("hands over before it moves the tasks of the others", async () => {
    tsctl(cluster.node("node1"), "service", "create", "--name=web", "--replicas=3", "localhost/web:1");
    const leader = list(cluster, "node1", "node", "ls").find((node) => node.ManagerStatus === "Leader").Hostname;
    const others = cluster.layout.nodes.filter(({ name }) => name !== leader);
    const ask = (...args: string[]) => list(cluster, others[0].name, ...args);
    const tasks = () =>
      ask("service", "ps", "web").flatMap((task) =>
        task.Node !== leader && task.DesiredState === "Running" ? task.ID : [],
      );
    const before = tasks();
    expect(before).to.have.length(2);
    for (const { ipv4 } of others) cluster.onHost(leader, "ip", "route", "add", "blackhole", ipv4);
    await eventually("the others run all replicas", 20_000, () => tasks().length === 3);
    expect(tasks()).to.include.members(before);
    expect(ask("node", "ls").flatMap((node) => (node.Status === "Ready" ? [] : node.Hostname))).to.deep.equal([leader]);
  });
});
