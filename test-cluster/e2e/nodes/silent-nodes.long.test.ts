// Nodes whose agents are silent while their hosts answer: what the leader finds out, replaces and reports.
import { expect } from "chai";
import { allOf, eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";

const WORKERS = ["node2", "node3", "node4"];

describe("silent nodes", function () {
  this.timeout(240_000);
  let cluster: TestCluster;
  const at = (line: string) => tsctl(cluster.node("node1"), ...line.split(" "));
  const nodeStatus = (name: string) => JSON.parse(at(`node inspect ${name}`))[0].status;
  const isIn = (state: string, names: string[]) =>
    allOf(
      list(cluster, "node1", "node", "ls").filter((row) => names.includes(row.Hostname!)),
      (row) => row.Status === state,
    );
  const containers = (service: string) => {
    const ids = at(`service ps -q --no-trunc ${service}`);
    return liveContainers(cluster).filter(({ taskId }) => ids.includes(taskId));
  };
  const perWorker = (service: string) =>
    WORKERS.map((name) => containers(service).filter(({ node }) => node === name).length);
  const findings = () => {
    try {
      return at("status");
    } catch (error) {
      return (error as { stdout: string }).stdout;
    }
  };
  const wall = (name: string, rule: string) => {
    cluster.onHost(name, "nft", `table inet wall { chain in { type filter hook input priority 0; ${rule}; }; }`);
    return () => cluster.onHost(name, "nft", "delete table inet wall");
  };
  const whileFrozen = async (name: string, work: () => Promise<void>) => {
    const pid = cluster.agentPid(name);
    expect(pid).to.be.above(0);
    process.kill(pid, "SIGSTOP");
    try {
      await work();
    } finally {
      process.kill(pid, "SIGCONT");
    }
    await eventually(`${name} is back`, 10_000, () => isIn("Ready", [name]));
  };

  before(async () => {
    cluster = await startCluster("tswsilent", 158, 4, 1);
    at("cluster update --dispatcher-heartbeat 2s");
    at("network create --driver overlay app");
    const onWorkers = "--constraint node.role==worker --drain-timeout 1s";
    at(`service create --name web --replicas 3 ${onWorkers} -p 8080:80 localhost/web:1`);
    at(`service create --name inner --replicas 3 ${onWorkers} --network app localhost/web:1`);
    at(
      "service create --name db --constraint node.hostname==node3 --mount source=v,target=/d --network app localhost/web:1",
    );
  });
  after(() => cluster?.down());

  it("keep all containers while the managers' port is closed, and are one finding", async () => {
    const before = liveContainers(cluster);
    const open = wall("node1", "iifname eth0 tcp dport 2377 drop");
    await eventually("the workers are down", 20_000, () => isIn("Down", WORKERS));
    const text = await eventually("one finding", 5_000, () => findings().match(/.*3 nodes answer pings.*\n.*/)?.input);
    expect(text).to.contain("no heartbeat from node2, node3 and node4").and.not.contain("is down");
    await eventually("it names the firewall", 20_000, () => /^1 problem.*node1 reports: .*2377/s.test(findings()));
    open();
    await eventually("the workers are back", 10_000, () => isIn("Ready", WORKERS));
    expect(liveContainers(cluster)).to.have.deep.members(before);
  });

  it("lose only the task whose program has ended, although the host drops pings", async () => {
    const dead = containers("web").find(({ node }) => node === "node3")!;
    const others = liveContainers(cluster).filter(({ pid }) => pid !== dead.pid);
    const open = wall("node3", "icmp type echo-request drop");
    await whileFrozen("node3", async () => {
      await eventually("node3 is silent", 10_000, () => nodeStatus("node3").silence?.hostAnswers);
      expect(findings()).to.contain("node3 is down, but its host answers pings");
      expect(perWorker("web")).to.deep.equal([1, 1, 1]);
      process.kill(dead.pid, "SIGKILL");
      await eventually(
        "the task is replaced",
        10_000,
        () => containers("web").length === 3 && perWorker("web")[1] === 0,
      );
    });
    open();
    expect(liveContainers(cluster))
      .to.have.length(others.length + 1)
      .and.deep.include.members(others);
  });

  it("get their share of the tasks again after their return", async () => {
    await eventually("web is spread", 30_000, () => `${perWorker("web")}` === "1,1,1");
    await eventually("web runs", 10_000, () =>
      list(cluster, "node1", "service", "ls").some((row) => row.Name === "web" && row.Replicas === "3/3"),
    );
  });

  it("have their replicas replaced after the service's time, and keep them if these are crowded", async () => {
    at("service update --silent-node-timeout 2s inner");
    const before = liveContainers(cluster);
    await whileFrozen("node3", async () => {
      const running = () => list(cluster, "node1", "service", "ps", "--filter", "desired-state=running", "inner");
      await eventually("inner has left", 15_000, () => allOf(running(), ({ Node }) => Node !== "node3"));
      expect(liveContainers(cluster)).to.have.length(before.length + 1);
    });
    await eventually("the replacement has ended", 10_000, () => liveContainers(cluster).length === before.length);
    expect(liveContainers(cluster)).to.have.deep.members(before);
  });

  it("have all replicas replaced if their containers are gone, and only the host answers", async () => {
    await cluster.kill("node4");
    await eventually("both are replaced", 15_000, () => containers("web").length + containers("inner").length === 6);
    expect(nodeStatus("node4").silence.hostAnswers).to.equal(true);
    cluster.setLink("node4", false);
    await eventually("the host counts as lost", 10_000, () => nodeStatus("node4").silence === undefined);
  });

  it("stop no replacement for a task that has died with the host", async () => {
    const isRunning = (row) => row.Replicas === "3/3" || row.Name === "db";
    await eventually("all run", 10_000, () => allOf(list(cluster, "node1", "service", "ls"), isRunning));
    const before = liveContainers(cluster);
    const kept = () => at("events --filter event=keep");
    const keptBefore = kept();
    cluster.setLink("node4", true);
    await cluster.startAgent("node4");
    const hasEnded = (row) => row.Node !== "node4" || !row.CurrentState.startsWith("Running");
    await eventually(
      "node4 has reported",
      10_000,
      () => isIn("Ready", ["node4"]) && allOf(list(cluster, "node1", "service", "ps", "web"), hasEnded),
    );
    expect(kept()).to.equal(keptBefore);
    expect(liveContainers(cluster)).to.have.deep.members(before);
  });
});
