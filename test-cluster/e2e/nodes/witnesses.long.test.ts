// Nodes that share no network watch each other for the leader.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

/** Longer than witnesses need. */
const WATCH_MS = 4_000;

describe("witnesses of a node", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  const at = (line: string) => tsctl(cluster.node("node1"), ...line.split(" "));
  const status = () => list(cluster, "node1", "node", "ls").find((row) => row.Hostname === "node3")!.Status;
  const leaderLog = () => readFileSync(join(cluster.node("node1").dir, "agent.log"), "utf8");
  const tasksElsewhere = () => liveContainers(cluster).filter(({ node }) => node !== "node3").length;

  before(async () => {
    cluster = await startCluster("tswwitness", 26, 3, 1);
    at("service create --name web --replicas 3 localhost/web:1");
    expect(tasksElsewhere()).to.equal(2);
  });
  after(() => cluster?.down());

  // This exempts node2 from early verdicts, so the other tests cut off node3.
  it("move nothing if a firewall drops pings and VXLAN, and the agent then restarts", async () => {
    const rules = "icmp type echo-request drop; udp dport 4789 drop;";
    cluster.onHost("node2", "nft", `table inet wall { chain in { type filter hook input priority 0; ${rules} }; }`);
    await eventually("node2 is missed", 5_000, () => leaderLog().includes("stopped answering pings"));
    await sleep(WATCH_MS);
    const pid = cluster.agentPid("node2");
    expect(pid).to.be.above(0);
    process.kill(pid, "SIGKILL");
    await sleep(WATCH_MS);
    await cluster.startAgent("node2");
    cluster.onHost("node2", "nft", "delete table inet wall");
    await sleep(WATCH_MS);
    expect(leaderLog()).not.to.contain("can't reach a node");
  });

  it("declare a host down that is cut off", async () => {
    cluster.setLink("node3", false);
    await eventually("its task is replaced", 10_000, () => status() === "Down" && tasksElsewhere() === 3);
    expect(at("node inspect node3")).to.contain("its host does not answer node1 or node2");
    expect(leaderLog()).to.contain("can't reach a node");
  });

  it("let the node return, which keeps its task because the replacement shares a node", async () => {
    const kept = liveContainers(cluster).filter(({ node }) => node === "node3");
    cluster.setLink("node3", true);
    await eventually("node3 is back", 10_000, () => status() === "Ready" && liveContainers(cluster).length === 3);
    expect(tasksElsewhere()).to.equal(2);
    expect(liveContainers(cluster)).to.deep.include.members(kept);
  });
});
