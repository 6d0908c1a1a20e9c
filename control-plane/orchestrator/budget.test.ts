// Overlapping changes over time. plan-slot.test.ts has the single decisions.

import { expect } from "chai";
import { checkEvictions } from "#control-plane/operations/nodes/evictions.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import {
  FailureAction,
  NodeAvailability,
  NodeState,
  ServiceMode,
  TaskState,
  UpdateOrder,
  UpdateState,
} from "#proto/gen/types.ts";
import { budgetWaitText } from "#proto/model/budget-wait.ts";
import { BROKEN_AFTER_MS } from "./absence.ts";
import { refusalToStop } from "./reasons/volume.ts";
import { rolloutOf } from "./rollout/progress.ts";

const HOUR_MS = 3_600_000;

const setup = (nodes, settings) => {
  const world = operatedCluster(nodes);
  const { state, create, settle, running, live, changeNode } = world;
  create("web", settings);
  settle();
  const serving = { least: running("web").length };
  state.watch(() => {
    serving.least = Math.min(serving.least, running("web").length);
  });
  const replica = (slot) => live("web").find((task) => task.slot === slot);
  const setNode = (id, availability) => changeNode(id, (node) => ({ ...node, spec: { ...node.spec, availability } }));
  const drain = (slot) => {
    const { nodeId } = replica(slot);
    setNode(nodeId, NodeAvailability.DRAIN);
    return nodeId;
  };
  const release = (task = {}) =>
    world.update("web", { ...settings, task: { ...settings.task, forceUpdate: 1, ...task } });
  const status = () => world.service("web").updateStatus;
  return { ...world, serving, replica, setNode, drain, release, status };
};

describe("the disruption budget", () => {
  for (const [mode, settings] of Object.entries({
    replicated: { replicas: 2 },
    global: { replicas: 0, serviceMode: ServiceMode.GLOBAL },
  }))
    it(`lets a drain wait for the replica that an update has stopped (${mode})`, () => {
      const { cluster, settle, serving, replica, drain, release, status, live } = setup(2, settings);
      cluster.fate = () => "hang";
      release();
      settle(1_000);
      const drained = drain(2);
      settle();
      expect(serving.least).to.equal(1);
      expect(replica(2).budgetWait).to.deep.include({ change: "drain", replicas: [replica(1).name] });
      cluster.fate = () => "run";
      settle();
      expect([serving.least, status().state]).to.deep.equal([1, UpdateState.UPDATE_COMPLETED]);
      expect(live("web").map(({ nodeId }) => nodeId)).not.to.include(drained);
    });

  it("gives a drain its turn before a long update has ended", () => {
    const { state, settle, serving, replica, drain, release, live } = setup(12, { replicas: 12 });
    release();
    settle(6_000);
    const drained = drain(1);
    let outdated = 0;
    state.watch(() => {
      if (replica(1).nodeId === drained) outdated = live("web").filter(({ specVersion }) => specVersion === 1).length;
    });
    settle();
    expect(outdated).to.be.above(9);
    expect(serving.least).to.equal(11);
  });

  for (const fate of ["fail", "reject", "hang"])
    it(`delays a drain for the stated time if the new tasks of another replica ${fate}`, () => {
      const task = {
        restart: { delayMs: 20_000 },
        container: { health: { test: ["CMD", "true"], startPeriodMs: 60_000 } },
      };
      const { cluster, settle, replica, drain } = setup(3, { replicas: 2, task });
      const [first, second] = [replica(1).id, replica(2).id];
      cluster.fate = ({ id, slot }) => (id === first ? "fail" : slot === 1 ? fate : "run");
      settle(0);
      const until = cluster.now + BROKEN_AFTER_MS + 60_000;
      drain(2);
      settle(until - cluster.now - 1);
      expect(replica(2).id).to.equal(second);
      expect(replica(2).budgetWait.until).to.equal(until);
      settle(1);
      expect(replica(2).createReason.code).to.equal("drain");
    });

  it("adds the start period of an image's own health check to that time", () => {
    const { cluster, settle, replica, drain } = setup(3, { replicas: 2 });
    const first = replica(1).id;
    cluster.fate = ({ id, slot }) => (id === first ? "fail" : slot === 1 ? "hang" : "run");
    const until = cluster.now + BROKEN_AFTER_MS + 600_000;
    settle(10_000);
    const health = { results: [], startPeriodMs: 600_000 };
    cluster.commit((tx) => tx.put("task", { ...replica(1), status: { ...replica(1).status, health } }));
    drain(2);
    settle(0);
    expect(replica(2).budgetWait.until).to.equal(until);
  });

  it("records that a replica was replaced because it was unhealthy", () => {
    const { cluster, settle, replica } = setup(1, { replicas: 1 });
    const task = replica(1);
    const status = { ...task.status, state: TaskState.TASK_FAILED, errorInfo: { code: "unhealthy", args: {} } };
    cluster.commit((tx) => tx.put("task", { ...task, status }));
    settle(0);
    expect(cluster.state.get("task", task.id).stopReason).to.eql({ code: "ended", text: "it was unhealthy" });
    expect(replica(1).createReason).to.eql({ code: "restart", text: "the former task was unhealthy" });
  });

  it("forgets a downtime when the replica serves again, and a wait when the drain is taken back", () => {
    const { cluster, settle, replica, drain, setNode } = setup(3, { replicas: 2 });
    const crash = (then) => {
      const { id } = replica(1);
      cluster.fate = (task) => (task.id === id ? "fail" : then);
    };
    crash("run");
    settle(HOUR_MS);
    crash("hang");
    settle(0);
    const drained = drain(2);
    settle();
    expect(replica(2).budgetWait.replicas).to.deep.equal(["web.1"]);
    setNode(drained, NodeAvailability.ACTIVE);
    settle(0);
    expect(replica(2)).to.include({ nodeId: drained, budgetWait: undefined });
  });

  it("lets an update wait for a replica that a drain has left without a node, and says so", () => {
    const world = setup(3, { replicas: 3, task: { placement: { maxReplicasPerNode: 1 } } });
    const { state, cluster, settle, serving, drain, setNode, release, status } = world;
    const drained = drain(3);
    settle();
    release();
    settle();
    const { reasons } = rolloutOf({ tx: state, service: world.service("web") }, world.tasks("web"), cluster.now);
    expect(reasons.map(({ error }) => error)).to.include("web.1 waits for web.3, which does not serve");
    setNode(drained, NodeAvailability.ACTIVE);
    settle();
    expect([serving.least, status().state]).to.deep.equal([2, UpdateState.UPDATE_COMPLETED]);
  });

  it("says for which replacement a drain with start-first waits", () => {
    const update = { parallelism: 1, order: UpdateOrder.START_FIRST };
    const { cluster, settle, drain, replica } = setup(3, { replicas: 2, update });
    cluster.fate = () => "hang";
    [1, 2].forEach(drain);
    settle();
    expect(budgetWaitText(replica(2).budgetWait)).to.equal("waits for the replacement of web.1 to serve");
  });

  const ONE_PER_NODE = { placement: { maxReplicasPerNode: 1 } };
  const versionsOf = (tasks) => tasks.map(({ specVersion }) => specVersion);

  it("lets updates and rollbacks, but no other drain, go on while a node stays drained", () => {
    const { settle, drain, release, rollBack, running } = setup(3, { replicas: 3, task: ONE_PER_NODE });
    drain(3);
    settle(BROKEN_AFTER_MS);
    release();
    settle();
    expect(versionsOf(running("web"))).to.deep.equal([2, 2]);
    rollBack("web");
    settle();
    drain(2);
    settle(HOUR_MS);
    expect(versionsOf(running("web"))).to.deep.equal([3, 3]);
  });

  it("lets no update go on without a drained replica that has a volume", () => {
    const container = { mounts: [{ type: "volume", source: "data", target: "/data" }] };
    const { settle, drain, release, serving } = setup(3, { replicas: 3, task: { ...ONE_PER_NODE, container } });
    drain(3);
    settle(HOUR_MS);
    release();
    settle(HOUR_MS);
    expect(serving.least).to.equal(2);
  });

  it("delays a restore for the stated time while a drain has left another replica without a node", () => {
    const { state, cluster, settle, drain, replica } = setup(3, { replicas: 3, task: ONE_PER_NODE });
    const until = cluster.now + BROKEN_AFTER_MS;
    drain(3);
    settle(1_000);
    const refusalAt = (now) => refusalToStop(state, now, [replica(1)], { code: "restore", volume: "data" });
    expect(refusalAt(until - 1)?.wait).to.deep.include({ replicas: ["web.3"], until });
    expect(refusalAt(until)).to.equal(undefined);
  });

  describe("with changed labels", () => {
    const labelled = () => {
      const placement = { maxReplicasPerNode: 1, constraints: ["node.labels.closed!=yes"] };
      const world = setup(3, { replicas: 3, task: { placement } });
      const annotations = { name: "", labels: { closed: "yes" } };
      const close = (slot) =>
        world.changeNode(world.replica(slot).nodeId, (node) => ({ ...node, spec: { ...node.spec, annotations } }));
      return { ...world, close };
    };

    it("waits for the stated time for a replica that a drain has left without a node", () => {
      const { state, cluster, settle, drain, close, serving, replica } = labelled();
      drain(3);
      settle(0);
      close(1);
      const [warning] = checkEvictions(state, state.get("node", replica(1).nodeId), cluster.now, true);
      expect(warning).to.match(/^web.1 waits for web.3, which does not serve. Then it is stopped, and stays down: /);
      settle(BROKEN_AFTER_MS - 1);
      expect(serving.least).to.equal(2);
      settle(1);
      expect(serving.least).to.equal(1);
    });

    it("takes one replica at a time while another node may run the service", () => {
      const { settle, close, serving } = labelled();
      [1, 2].forEach(close);
      settle(BROKEN_AFTER_MS - 1);
      expect(serving.least).to.equal(2);
    });

    it("stops all replicas if no node may run them", () => {
      const { settle, close, serving } = labelled();
      [1, 2, 3].forEach(close);
      settle(1_000);
      expect(serving.least).to.equal(0);
    });
  });

  it("keeps a version that does not start away from the replicas that a drain moves", () => {
    const { cluster, settle, drain, release, running } = setup(4, { replicas: 3 });
    cluster.fate = ({ specVersion }) => (specVersion === 2 ? "hang" : "run");
    release();
    settle();
    const drained = [drain(2), drain(3)];
    settle(HOUR_MS);
    expect(versionsOf(running("web").filter(({ nodeId }) => !drained.includes(nodeId)))).to.deep.equal([1, 1]);
  });

  for (const slots of [[1], [1, 2]])
    it(`pauses an update that fits on no node, while a drain moves ${slots.length} of 2 replicas`, () => {
      const { settle, drain, release, running, status } = setup(3, { replicas: 2 });
      const drained = slots.map(drain);
      release({ reservations: { nanoCpus: 60e9 } });
      settle();
      expect(status().state).to.equal(UpdateState.UPDATE_PAUSED);
      expect(versionsOf(running("web").filter(({ nodeId }) => !drained.includes(nodeId)))).to.deep.equal([1, 1]);
    });

  it("misses the replica of a lost node without a history of tasks, also after an update", () => {
    const { state, ctx, run, settle, replica, changeNode, release } = setup(3, { replicas: 3, task: ONE_PER_NODE });
    run((tx) => tx.put("cluster", { ...tx.cluster(), spec: { ...tx.cluster().spec, taskHistory: 0 } }));
    changeNode(replica(3).nodeId, (node) => ({ ...node, status: { ...node.status, state: NodeState.NODE_DOWN } }));
    settle(25 * HOUR_MS);
    release();
    settle();
    const refusal = refusalToStop(state, ctx.now, [replica(1)], { code: "backup", volume: "data" });
    expect(refusal?.wait.replicas).to.deep.equal(["web.3"]);
  });

  it("does not delay the update that repairs a service", () => {
    const task = { container: { env: { version: "bad" } }, restart: { delayMs: 5_000 } };
    const { settle, release, running } = setup(3, { replicas: 3, task });
    release({ container: {} });
    settle(0);
    expect(running("web")).to.have.length(3);
  });
});

describe("the reason of a restart", () => {
  it("names the node if that was restarted", () => {
    const { run, settle, replica } = setup(1, {});
    const task = replica(1);
    run((tx) =>
      tx.put("task", { ...task, status: { ...task.status, state: TaskState.TASK_FAILED, nodeRestarted: true } }),
    );
    settle();
    expect(replica(1).createReason).to.deep.equal({ code: "restart", text: "n1 was restarted" });
  });
});

describe("an update that an obstacle has paused", () => {
  const LARGE = { reservations: { nanoCpus: 6e9 } };
  const obstructed = (settings = {}) => {
    const world = setup(1, settings);
    world.create("blue", { task: LARGE });
    world.settle();
    world.release(LARGE);
    world.settle(HOUR_MS);
    const clear = () => {
      world.update("blue", { task: LARGE, replicas: 0 });
      world.settle();
    };
    return { ...world, clear };
  };

  it("continues when the obstacle is gone, with a new deadline", () => {
    const { status, clear, replica } = obstructed({ update: { parallelism: 1, deadlineMs: 60_000 } });
    expect(status().state).to.equal(UpdateState.UPDATE_PAUSED);
    clear();
    expect(status()).to.include({ state: UpdateState.UPDATE_COMPLETED, message: "" });
    expect(replica(1).specVersion).to.equal(2);
  });

  it("stays paused when the old task crashes, which is restarted as it was", () => {
    const { cluster, settle, status, replica, running } = obstructed();
    const { id } = replica(1);
    cluster.fate = (task) => (task.id === id ? "fail" : "run");
    settle();
    expect(status().state).to.equal(UpdateState.UPDATE_PAUSED);
    expect(running("web").map(({ specVersion }) => specVersion)).to.deep.equal([1]);
  });

  it("stays paused for good if its version then fails", () => {
    const { cluster, settle, status, clear } = obstructed({ task: { restart: { delayMs: 5_000 } } });
    cluster.fate = ({ specVersion }) => (specVersion === 2 ? "fail" : "run");
    clear();
    cluster.fate = () => "run";
    settle();
    expect(status()).to.include({ state: UpdateState.UPDATE_PAUSED, message: "1 of 1 tasks failed" });
  });

  it("does not come back after a rollback", () => {
    const { status, clear } = obstructed({ update: { parallelism: 1, failureAction: FailureAction.FAILURE_ROLLBACK } });
    clear();
    expect(status().state).to.equal(UpdateState.UPDATE_ROLLBACK_COMPLETED);
  });
});
