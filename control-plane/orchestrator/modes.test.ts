import { expect } from "chai";
import { rolloutOf } from "#control-plane/orchestrator/rollout/progress.ts";
import { RolloutPhase } from "#proto/gen/control.ts";
import { NodeAvailability, NodeState, RestartCondition, ServiceMode, type Task, TaskState } from "#proto/gen/types.ts";
import { hasEnded, isLive, isRunning, observed } from "#proto/model/task.ts";
import { createFakeCluster, type FakeCluster, makeNode, makeSpec, setSpec } from "./testing/fake-cluster.ts";

const deploy = (cluster: FakeCluster, serviceMode: ServiceMode, replicas = 0, more = {}, version = "1"): void =>
  cluster.commit((tx) => {
    const container = { image: "localhost/web:1", env: { version } };
    const restart = { condition: RestartCondition.RESTART_ON_FAILURE };
    setSpec(tx, "web", makeSpec("web", replicas, { container, restart }, { serviceMode, ...more }));
  });
const changeNode = (cluster: FakeCluster, id: string, fields: Parameters<typeof makeNode>[1]): void =>
  cluster.commit((tx) => tx.put("node", { ...makeNode(id, fields), meta: tx.get("node", id)?.meta }));
const running = (cluster: FakeCluster): Task[] => cluster.tasks("web").filter(isRunning);
const nodesOf = (tasks: readonly Task[]): string[] => tasks.map((task) => task.nodeId).sort();
const phase = (cluster: FakeCluster): RolloutPhase => {
  const tx = cluster.state.begin();
  return rolloutOf({ tx, service: tx.get("service", "web")! }, cluster.tasks("web"), cluster.now).phase;
};

describe("global services", () => {
  it("have one task on each active node, also on those that join later", () => {
    const cluster = createFakeCluster(1, 3);
    deploy(cluster, ServiceMode.GLOBAL);
    cluster.settle();
    expect(nodesOf(running(cluster))).to.deep.equal(["n1", "n2", "n3"]);
    expect(running(cluster).map((task) => task.name)).to.include("web.n2");
    changeNode(cluster, "n4", {});
    cluster.control({ services: [], nodes: ["n4"] });
    cluster.settle();
    expect(nodesOf(running(cluster))).to.deep.equal(["n1", "n2", "n3", "n4"]);
    expect(phase(cluster)).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
  });

  it("leave nodes that are drained, removed or excluded by a constraint", () => {
    const cluster = createFakeCluster(2, 4);
    deploy(cluster, ServiceMode.GLOBAL);
    cluster.settle();
    changeNode(cluster, "n1", { spec: { availability: NodeAvailability.DRAIN } });
    changeNode(cluster, "n2", { spec: { availability: NodeAvailability.PAUSE } });
    cluster.commit((tx) => tx.delete("node", "n3"));
    cluster.settle();
    expect(nodesOf(running(cluster))).to.deep.equal(["n2", "n4"]);
    expect(cluster.tasks("web").filter((task) => task.nodeId === "n3")).to.deep.equal([]);
    const placement = { constraints: ["node.id!=n4"] };
    cluster.commit((tx) => setSpec(tx, "web", makeSpec("web", 0, { placement }, { serviceMode: ServiceMode.GLOBAL })));
    cluster.settle(60_000);
    expect(nodesOf(running(cluster))).to.deep.equal(["n2"]);
  });

  it("keep the task of a node that was down for a while", () => {
    const cluster = createFakeCluster(3, 2);
    deploy(cluster, ServiceMode.GLOBAL);
    cluster.settle();
    const before = running(cluster);
    changeNode(cluster, "n1", { status: { state: NodeState.NODE_DOWN } });
    cluster.settle();
    expect(phase(cluster)).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
    changeNode(cluster, "n1", {});
    cluster.settle();
    expect(running(cluster).map((task) => task.id)).to.deep.equal(before.map((task) => task.id));
  });

  it("are updated on nodes that were down during the update", () => {
    const cluster = createFakeCluster(4, 2);
    deploy(cluster, ServiceMode.GLOBAL);
    cluster.settle();
    changeNode(cluster, "n1", { status: { state: NodeState.NODE_DOWN } });
    deploy(cluster, ServiceMode.GLOBAL, 0, {}, "2");
    cluster.settle(60_000);
    expect(phase(cluster)).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
    changeNode(cluster, "n1", {});
    cluster.settle(60_000);
    expect(running(cluster).map((task) => task.spec?.container?.env.version)).to.deep.equal(["2", "2"]);
  });

  it("replace failed tasks on the same node", () => {
    const cluster = createFakeCluster(5, 3);
    cluster.fate = (task) => (task.nodeId === "n2" && task.attempts < 2 ? "fail" : "run");
    deploy(cluster, ServiceMode.GLOBAL);
    cluster.settle(60_000);
    expect(nodesOf(running(cluster))).to.deep.equal(["n1", "n2", "n3"]);
    expect(cluster.tasks("web").filter(hasEnded)).to.have.length(2);
  });
});

describe("jobs", () => {
  const completed = (cluster: FakeCluster): Task[] =>
    cluster.tasks("web").filter((task) => observed(task) === TaskState.TASK_COMPLETE);

  it("run as many tasks at the same time as allowed, until all have succeeded", () => {
    const cluster = createFakeCluster(6, 2);
    let most = 0;
    cluster.fate = () => {
      most = Math.max(most, cluster.tasks("web").filter(isLive).length);
      return "complete";
    };
    deploy(cluster, ServiceMode.REPLICATED_JOB, 7, { maxConcurrent: 2 });
    cluster.control();
    expect(phase(cluster)).to.equal(RolloutPhase.ROLLOUT_WORKING);
    cluster.settle();
    expect(most).to.equal(2);
    expect(completed(cluster).map((task) => task.slot)).to.have.members([1, 2, 3, 4, 5, 6, 7]);
    expect(phase(cluster)).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
  });

  it("repeat failed tasks", () => {
    const cluster = createFakeCluster(7, 2);
    cluster.fate = (task) => (task.attempts < 2 ? "fail" : "complete");
    deploy(cluster, ServiceMode.REPLICATED_JOB, 2);
    cluster.settle(60_000);
    expect(completed(cluster)).to.have.length(2);
    expect(cluster.tasks("web")).to.have.length(6);
  });

  it("run again after an update, but not when they are scaled", () => {
    const cluster = createFakeCluster(8, 2);
    cluster.fate = () => "complete";
    deploy(cluster, ServiceMode.REPLICATED_JOB, 3);
    cluster.settle();
    const first = completed(cluster).map((task) => task.id);
    cluster.commit((tx) => {
      const service = tx.get("service", "web")!;
      tx.put("service", { ...service, spec: { ...service.spec!, replicas: 4 } });
    });
    cluster.settle();
    expect(completed(cluster).map((task) => task.id)).to.include.members(first);
    expect(completed(cluster)).to.have.length(4);
    deploy(cluster, ServiceMode.REPLICATED_JOB, 4, {}, "2");
    cluster.settle();
    const again = completed(cluster).filter((task) => task.spec?.container?.env.version === "2");
    expect(again.map((task) => task.slot)).to.have.members([1, 2, 3, 4]);
  });

  it("run once on each node in mode global-job", () => {
    const cluster = createFakeCluster(9, 3);
    cluster.fate = () => "complete";
    deploy(cluster, ServiceMode.GLOBAL_JOB);
    cluster.settle();
    expect(nodesOf(completed(cluster))).to.deep.equal(["n1", "n2", "n3"]);
    cluster.settle(60_000);
    expect(cluster.tasks("web")).to.have.length(3);
  });
});
