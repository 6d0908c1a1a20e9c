// Recovers a cluster whose managers are lost for good, from one manager's log or from a backup. Containers on the nodes
// must not be affected.
import { existsSync, readFileSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, list, type Row, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { startPing } from "#test-cluster/e2e/ping.ts";
import { findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { addressesOf, type LiveContainer, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { type Footprint, footprint } from "#test-cluster/harness/namespaces/footprint.ts";

const NAME = "tswrec";
const MARKS = [NAME];
const MANAGERS = ["node1", "node2", "node3"];
const NODES = [...MANAGERS, "node4"];

type Status = {
  readonly leaderNodeId: string;
  readonly voters: number;
  readonly reachableVoters: number;
  readonly canLose: number;
  readonly warnings: readonly string[];
  readonly members: readonly { readonly name: string; readonly addr: string; readonly reachable: boolean }[];
};

describe("recovery", function () {
  this.timeout(400_000);
  let cluster: TestCluster;
  let clean: Footprint;
  const at = (node: string, ...args: string[]) => tsctl(cluster.node(node), ...args);
  const status = (node: string): Status => JSON.parse(at(node, "cluster", "status", "--format", "json"));
  const nodes = (asked: string): Row[] => list(cluster, asked, "node", "ls");
  const container = (service: string, node: string, asked: string): LiveContainer => {
    const task = list(cluster, asked, "service", "ps", service).find(
      (t) => t.Node === node && t.DesiredState === "Running",
    )!;
    return liveContainers(cluster).find((c) => c.taskId.startsWith(task.ID!))!;
  };
  const containersOn = (...names: string[]) =>
    liveContainers(cluster)
      .filter((c) => names.includes(c.node))
      .sort((a, b) => (a.taskId < b.taskId ? -1 : 1));

  /**
   * Simulates a power failure: kills the node's processes and disconnects its link first, so that no packet leaves it.
   */
  const lose = (name: string): void => {
    const pids = [cluster.agentPid(name), cluster.managerPid(name)].filter((pid) => pid !== 0);
    cluster.setLink(name, false);
    for (const pid of pids) process.kill(pid, "SIGKILL");
  };

  const healthy = (asked: string) =>
    eventually("three voting managers", 90_000, () => {
      const { canLose, voters, warnings } = status(asked);
      return voters === 3 && canLose === 1 && warnings.length === 0;
    });

  before(async () => {
    await findCluster(NAME)?.down();
    clean = footprint(MARKS);
    cluster = await startCluster(NAME, 72, NODES.length, MANAGERS.length, [], { datastore: "embedded" });
    at("node1", "network", "create", "--driver", "overlay", "--subnet", "10.72.0.0/24", "net");
    for (const [name, image] of [
      ["web", ["localhost/web:1"]],
      ["tools", ["localhost/tools:1", "sleep", "infinity"]],
    ] as const)
      at(
        "node1",
        ...["service", "create", "--name", name, "--network", "net", "--replicas", "4"],
        ...["--stop-grace-period", "1s", ...image],
      );
  });
  after(async () => {
    await cluster?.down();
    expect(footprint(MARKS)).to.deep.equal(clean);
  });

  it("every manager reports a healthy cluster and refuses to recover it", async () => {
    await healthy("node1");
    for (const name of MANAGERS) expect(status(name).members.map((m) => m.name)).to.have.members(MANAGERS);
    const leader = nodes("node1").find((n) => n.ManagerStatus === "Leader")!.Hostname!;
    for (const name of MANAGERS) {
      const refusal = refused(cluster, name, "cluster", "recover", "--force-new-cluster", "--yes");
      expect(refusal).to.contain("it is not lost").and.contain(`${leader} (`);
    }
    expect(refused(cluster, "node4", "cluster", "recover", "--force-new-cluster", "--yes")).to.contain("not a manager");
    await healthy("node1");
  });

  it("every manager can make a backup, which is verified and readable only for its owner", () => {
    const { dir } = cluster.node("node2");
    for (const name of MANAGERS) {
      const path = join(dir, `backup-${name}`);
      expect(at(name, "cluster", "backup", path))
        .to.contain("2 services")
        .and.contain("4 nodes");
      expect(statSync(path).mode & 0o777).to.equal(0o600);
      expect(at("node4", "cluster", "backup", "--verify", path)).to.contain("is complete");
    }
    expect(refused(cluster, "node4", "cluster", "backup", join(dir, "none"))).to.contain("worker");
    expect(existsSync(join(dir, "none"))).to.equal(false);
    truncateSync(join(dir, "backup-node1"), 1_000);
    expect(refused(cluster, "node4", "cluster", "backup", "--verify", join(dir, "backup-node1"))).to.contain(
      "truncated",
    );
    writeFileSync(join(dir, "no-backup"), "something else");
    expect(refused(cluster, "node4", "cluster", "restore", join(dir, "no-backup"))).to.contain("not a backup");
    expect(refused(cluster, "node4", "cluster", "restore", join(dir, "backup-node2"))).to.contain("already part of");
  });

  it("the last of three managers recovers the cluster without affecting containers or their traffic", async () => {
    const before = containersOn("node3", "node4");
    const ping = await startPing(
      container("tools", "node3", "node3"),
      addressesOf(container("tools", "node4", "node3"))[0]!,
    );
    lose("node1");
    lose("node2");
    await eventually(
      "the third manager reports that there is no leader",
      60_000,
      () => status("node3").leaderNodeId === "",
    );
    const lost = status("node3");
    expect(lost).to.include({ voters: 3, reachableVoters: 1, canLose: 0 });
    expect(lost.warnings.join("\n"))
      .to.contain("1 of 3 managers can be reached")
      .and.match(/bring node[12], node[12] back/)
      .and.contain("recover --force-new-cluster` on node3");
    expect(at("node3", "cluster", "status")).to.contain("LOST: 1 of 3");
    expect(refused(cluster, "node3", "network", "create", "--driver", "overlay", "alone")).to.contain(
      "no manager leads",
    );

    const output = at("node3", "cluster", "recover", "--force-new-cluster", "--yes");
    expect(output)
      .to.match(/Removed from the quorum: node[12], node[12]\./)
      .and.contain("raft.before-recover-");
    await eventually("the agents are connected again", 60_000, () => {
      const now = nodes("node3");
      return ["node3", "node4"].every((name) => now.find((n) => n.Hostname === name)?.Status === "Ready");
    });
    expect(nodes("node3").find((n) => n.Hostname === "node3")?.ManagerStatus).to.equal("Leader");
    await eventually("tasks of the lost hosts run elsewhere", 120_000, () => {
      const tasks = list(cluster, "node3", "service", "ps", "tools").filter((t) => t.DesiredState === "Running");
      return (
        tasks.length === 4 &&
        tasks.every((t) => ["node3", "node4"].includes(t.Node!) && t.CurrentState!.startsWith("Running"))
      );
    });
    expect(containersOn("node3", "node4")).to.deep.include.members(before);
    expect(await ping.stop()).to.deep.equal([]);
  });

  it("a service can be updated after the recovery", () => {
    at("node3", "service", "update", "--image", "localhost/web:2", "web");
    for (const task of list(cluster, "node3", "service", "ps", "tools").filter((t) => t.DesiredState === "Running"))
      expect(at("node3", "exec", task.Name!, "curl", "-s", "-m", "5", "http://web/")).to.match(/ 2 /);
  });

  it("an old manager that returns with its log becomes a worker and can be promoted", async () => {
    const { leaderNodeId } = status("node3");
    cluster.setLink("node1", true);
    await cluster.startAgent("node1");
    await eventually("node1 is a worker", 60_000, () => {
      const node = nodes("node3").find((n) => n.Hostname === "node1")!;
      return node.Status === "Ready" && node.Role === "worker" && cluster.managerPid("node1") === 0;
    });
    expect(status("node3")).to.include({ leaderNodeId, voters: 1 });
    at("node3", "node", "promote", "node1");
    await eventually("two voters", 90_000, () => status("node3").voters === 2);
  });

  it("a reinstalled host joins and is promoted, so that the cluster tolerates a failure again", async () => {
    await cluster.startAgent("node2");
    at("node2", "cluster", "leave", "--force");
    cluster.setLink("node2", true);
    const ask = () => at("node3", "cluster", "join-token", "--quiet", "worker").trim();
    const token = await eventually("there is a leader", 60_000, ask);
    const { ipv4 } = cluster.node("node2");
    // The agent retries until the hosts have resolved each other's MAC addresses again.
    at("node2", "cluster", "join", "--advertise-addr", ipv4, "--token", token, `${cluster.node("node3").ipv4}:2377`);
    const joined = () => nodes("node3").find((n) => n.Hostname === "node2" && n.Status === "Ready")?.ID;
    const id = await eventually("node2 is ready", 60_000, joined);
    await eventually("node2 is promoted", 60_000, () => at("node3", "node", "promote", id));
    await healthy("node3");
  });

  it("a manager that is restarted with another address is reachable there", async () => {
    await eventually(
      "a replica of each service has moved back to node1",
      90_000,
      () => containersOn("node1").length === 2 && containersOn(...NODES).length === 8,
    );
    const before = containersOn(...NODES);
    const address = "192.168.72.101";
    cluster.onHost("node1", "ip", "addr", "add", `${address}/24`, "dev", "eth0");
    for (const pid of [cluster.agentPid("node1"), cluster.managerPid("node1")]) process.kill(pid, "SIGTERM");
    await eventually("the agent has ended", 60_000, () => cluster.agentPid("node1") === 0);
    await cluster.startAgent("node1", `--advertise-addr=${address}`);
    await eventually("the quorum uses the new address", 60_000, () =>
      status("node3").members.some((m) => m.name === "node1" && m.addr === `${address}:2377` && m.reachable),
    );
    await healthy("node3");
    await eventually("the node has the new address", 60_000, () =>
      nodes("node3").some((n) => n.Hostname === "node1" && n.Address === address && n.Status === "Ready"),
    );
    const addresses = JSON.parse(at("node4", "info", "--format", "json")).managerAddrs;
    expect(addresses).to.include(`${address}:2377`);
    expect(containersOn(...NODES)).to.deep.equal(before);
  });

  it("a backup restores the cluster after the loss of all managers, without affecting containers on workers", async () => {
    at("node3", "service", "scale", "tools=8");
    const backup = join(cluster.layout.dir, "last");
    at("node3", "cluster", "backup", backup);
    const before = containersOn("node4");
    const tools = list(cluster, "node3", "service", "ps", "tools").filter(
      (t) => t.Node === "node4" && t.DesiredState === "Running",
    );
    const [from, to] = tools.map((t) => before.find((c) => c.taskId.startsWith(t.ID!))!);
    const ping = await startPing(from!, addressesOf(to!)[0]!);
    for (const name of MANAGERS) lose(name);

    await cluster.startAgent("node3");
    at("node3", "cluster", "leave", "--force");
    cluster.setLink("node3", true);
    expect(at("node3", "cluster", "restore", backup)).to.contain("only manager");
    await eventually("the worker is connected again", 60_000, () =>
      nodes("node3").some((n) => n.Hostname === "node4" && n.Status === "Ready"),
    );
    expect(status("node3")).to.include({ voters: 1, reachableVoters: 1 });
    await eventually("tasks of the lost hosts run elsewhere", 120_000, () => {
      const tasks = list(cluster, "node3", "service", "ps", "tools").filter((t) => t.DesiredState === "Running");
      return tasks.length === 8 && tasks.every((t) => t.CurrentState!.startsWith("Running"));
    });
    expect(containersOn("node4")).to.deep.include.members(before);
    expect(await ping.stop()).to.deep.equal([]);
    at("node3", "service", "update", "--image", "localhost/web:1", "web");
    for (const task of list(cluster, "node3", "service", "ps", "tools").filter((t) => t.DesiredState === "Running"))
      expect(at("node3", "exec", task.Name!, "curl", "-s", "-m", "5", "http://web/")).to.match(/ 1 /);
  });

  it("a worker joins a cluster restored at an unknown address again and keeps its containers", async () => {
    // The worker must not count as down while it looks for its managers.
    at("node3", "cluster", "update", "--dispatcher-heartbeat", "60s");
    const backup = join(cluster.layout.dir, "again");
    const secret = join(cluster.layout.dir, "secret");
    writeFileSync(secret, "correct horse");
    at("node3", "secret", "create", "password", secret);
    expect(refused(cluster, "node3", "cluster", "backup", backup)).to.contain("the cluster has secrets");
    const key = ["--key-file", join(cluster.layout.dir, "key")];
    at("node3", "cluster", "backup", ...key, backup);
    expect(readFileSync(backup, "latin1")).to.not.contain("correct horse");
    const before = containersOn("node4");
    at("node3", "cluster", "leave", "--force");
    const address = "192.168.72.103";
    cluster.onHost("node3", "ip", "addr", "add", `${address}/24`, "dev", "eth0");
    at("node3", "cluster", "restore", "--advertise-addr", address, "--listen-addr", address, ...key, backup);
    expect(at("node3", "secret", "ls")).to.contain("password");
    const token = at("node3", "cluster", "join-token", "--quiet", "worker").trim();
    const nodeId = at("node4", "info", "--format", "{{.NodeId}}").trim();
    expect(at("node4", "cluster", "join", "--token", token, `${address}:2377`)).to.contain(nodeId);
    await eventually("the worker is connected again", 60_000, () =>
      nodes("node3").some((n) => n.Hostname === "node4" && n.Status === "Ready"),
    );
    // It may also get the tasks that ended when node3 left.
    expect(containersOn("node4")).to.deep.include.members(before);
    expect(refused(cluster, "node4", "cluster", "join", "--token", token, `${address}:2377`)).to.contain(
      "already part",
    );
  });
});
