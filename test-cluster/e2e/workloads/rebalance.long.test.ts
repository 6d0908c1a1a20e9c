// Rebalancing after a node came back, and a job that runs on its schedule, in a real cluster.
import { expect } from "chai";
import { eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { type Footprint, footprint } from "#test-cluster/harness/namespaces/footprint.ts";

const NAME = "tswbalance";
const MARKS = [NAME];

describe("rebalancing and scheduled jobs", () => {
  let cluster: TestCluster;
  let clean: Footprint;
  const at = (...args: string[]) => tsctl(cluster.node("node1"), ...args);
  const nodesOf = (service: string): string[] =>
    list(cluster, "node1", "service", "ps", "--filter", "desired-state=running", service)
      .filter((task) => /^Running/.test(task.CurrentState!))
      .map((task) => task.Node!)
      .sort();

  before(async () => {
    clean = footprint(MARKS);
    cluster = await startCluster(NAME, 78, 2, 1);
    const job = ["--mode", "replicated-job", "--schedule", "* * * * *", "localhost/tools:1", "echo", "done"];
    at("service", "create", "--name", "job", ...job);
  });
  after(async () => {
    await cluster?.down();
    expect(footprint(MARKS)).to.deep.equal(clean);
  });

  it("moves tasks to a node that has come back, without a moment with fewer tasks", async () => {
    at("node", "update", "--availability", "drain", "node2");
    at("service", "create", "--name", "web", "--replicas", "4", "--update-order", "start-first", "localhost/tools:1");
    expect(nodesOf("web")).to.deep.equal(["node1", "node1", "node1", "node1"]);
    at("node", "update", "--availability", "active", "node2");
    expect(at("cluster", "rebalance", "--plan")).to.match(/web\.\d/);
    expect(nodesOf("web")).to.have.length(4);
    at("cluster", "rebalance");
    let fewest = 4;
    await eventually("two tasks on each node", 40_000, () => {
      const nodes = nodesOf("web");
      fewest = Math.min(fewest, nodes.length);
      return nodes.join() === "node1,node1,node2,node2";
    });
    expect(fewest).to.equal(4);
  });

  it("runs a job at each full minute, and not before", async () => {
    const times = await eventually("the job has succeeded", 90_000, () => {
      const { runs } = JSON.parse(at("service", "inspect", "job"))[0];
      return runs.endedAt ? { started: Date.parse(runs.startedAt), next: Date.parse(runs.nextAt) } : undefined;
    });
    expect(times.next % 60_000).to.equal(0);
    expect(times.next).to.be.greaterThan(times.started);
    // The next run may begin now.
    await eventually("its output", 20_000, () => at("service", "logs", "job").includes("done"));
  });
});
