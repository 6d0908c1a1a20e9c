import { expect } from "chai";
import {
  FailureAction,
  Network,
  NodeAvailability,
  NodeDescription,
  NodeState,
  PortMode,
  PortProtocol,
  RestartCondition,
  ServiceMode,
  type Task,
  TaskState,
  TaskStatus,
  UpdateOrder,
  UpdateState,
} from "#proto/gen/types.ts";
import { changedAt, hasEnded, isLive, isRunning, observed } from "#proto/model/task.ts";
import { orchestrate } from "./orchestrate.ts";
import { DEFAULT_UPDATE } from "./rollout/status.ts";
import { createFakeCluster, type FakeCluster, makeNode, makeSpec, setSpec } from "./testing/fake-cluster.ts";

const running = (cluster: FakeCluster): Task[] => cluster.tasks().filter(isRunning);
const slots = (tasks: readonly Task[]): number[] => tasks.map((task) => task.slot).sort((a, b) => a - b);
const deploy = (cluster: FakeCluster, ...spec: Parameters<typeof makeSpec>): void =>
  cluster.commit((tx) => setSpec(tx, "web", makeSpec(...spec)));
const setNode = (
  cluster: FakeCluster,
  id: string,
  state: NodeState,
  availability: NodeAvailability = NodeAvailability.ACTIVE,
): void =>
  cluster.commit((tx) => {
    const node = tx.get("node", id)!;
    const status = { ...node.status!, state, since: cluster.now };
    tx.put("node", { ...node, status, spec: { ...node.spec!, availability } });
  });
const updateState = (cluster: FakeCluster): UpdateState | undefined =>
  cluster.state.get("service", "web")?.updateStatus?.state;
const image = (name: string, extra = {}) => ({ container: { image: "localhost/web:1", env: { name } }, ...extra });
const nodeOf = (task: Task): string => task.nodeId;
const version = (task: Task): string | undefined => task.spec?.container?.env.name;
/** Runs the leader and one step of an agent. Returns false if nothing changed. */
const step = (cluster: FakeCluster): boolean => {
  const before = cluster.state.index;
  cluster.control();
  return cluster.agentStep() || cluster.state.index !== before;
};

describe("orchestrator", () => {
  it("creates all tasks of a service, with addresses and nodes, in one command", () => {
    const cluster = createFakeCluster(1, 3);
    deploy(cluster, "web", 300);
    const before = cluster.state.index;
    cluster.control();
    expect(cluster.state.index).to.equal(before + 1);
    const tasks = cluster.tasks();
    expect(tasks).to.have.length(300);
    expect(tasks.every((task) => observed(task) === TaskState.TASK_ASSIGNED && isLive(task))).to.equal(true);
    expect(tasks[0]!.name).to.equal(`web.${tasks[0]!.slot}`);
    const perNode = [...Map.groupBy(tasks, (task) => task.nodeId).values()].map((list) => list.length);
    expect(perNode).to.deep.equal([100, 100, 100]);
  });

  it("scales up into the lowest free slots, and scales down on the fullest nodes without leaving tasks behind", () => {
    const cluster = createFakeCluster(2, 3);
    deploy(cluster, "web", 3);
    cluster.settle();
    deploy(cluster, "web", 7);
    cluster.settle();
    expect(slots(running(cluster))).to.deep.equal([1, 2, 3, 4, 5, 6, 7]);
    deploy(cluster, "web", 3);
    cluster.settle();
    expect(cluster.tasks()).to.have.length(3);
    expect(new Set(cluster.tasks().map((task) => task.nodeId)).size).to.equal(3);
  });

  it("removes a replica that keeps failing before one that works, also while it runs for a moment", () => {
    const cluster = createFakeCluster(2, 3);
    deploy(cluster, "web", 3, { restart: { condition: RestartCondition.RESTART_ANY, delayMs: 1000 } });
    cluster.settle();
    cluster.fate = (task) => (task.slot === 1 ? "fail" : "run");
    while (cluster.agentStep());
    cluster.fate = () => "run";
    cluster.settle(2_000);
    expect(slots(running(cluster))).to.deep.equal([1, 2, 3]);
    deploy(cluster, "web", 2, { restart: { condition: RestartCondition.RESTART_ANY, delayMs: 1000 } });
    cluster.settle();
    expect(slots(running(cluster))).to.deep.equal([2, 3]);
  });

  it("deletes a service after its tasks have ended", () => {
    const cluster = createFakeCluster(3, 2);
    deploy(cluster, "web", 2);
    cluster.settle();
    cluster.commit((tx) => tx.put("service", { ...tx.get("service", "web")!, pendingDelete: true }));
    cluster.control();
    expect(cluster.state.get("service", "web")).not.to.equal(undefined);
    expect(cluster.tasks().every((task) => task.desiredState === TaskState.TASK_REMOVE)).to.equal(true);
    cluster.settle();
    expect(cluster.state.get("service", "web")).to.equal(undefined);
    expect(cluster.state.count("task")).to.equal(0);
  });

  describe("restart", () => {
    it("replaces a failed task in the same slot after the delay, and keeps five ended tasks", () => {
      const cluster = createFakeCluster(4, 1);
      deploy(cluster, "web", 1, { restart: { condition: RestartCondition.RESTART_ANY, delayMs: 1000 } });
      cluster.settle();
      cluster.fate = () => "fail";
      expect(cluster.agentStep()).to.equal(true);
      expect(cluster.control().wakeAt).to.equal(cluster.now + 1000);
      const [fresh] = cluster.tasks().filter(isLive);
      expect(fresh).to.include({ slot: 1, desiredState: TaskState.TASK_READY, startAfter: cluster.now + 1000 });
      cluster.settle(500);
      expect(observed(cluster.state.get("task", fresh!.id)!)).to.equal(TaskState.TASK_READY);
      cluster.settle(20_000);
      expect(cluster.tasks().filter(hasEnded)).to.have.length(5);
    });

    it("waits for the delay after a failed preparation too", () => {
      const cluster = createFakeCluster(25, 1);
      cluster.fate = () => "reject";
      deploy(cluster, "web", 1, { restart: { condition: RestartCondition.RESTART_ANY, delayMs: 1000 } });
      // The delay doubles: 1 s, 2 s, 4 s.
      cluster.settle(3_500);
      expect(cluster.tasks().filter(hasEnded)).to.have.length(3);
      cluster.fate = () => "run";
      cluster.settle(3_000);
      expect(running(cluster)).to.have.length(0);
      cluster.settle(1_000);
      expect(running(cluster)).to.have.length(1);
    });

    it("never waits longer than five minutes because preparations failed", () => {
      const cluster = createFakeCluster(25, 1);
      cluster.fate = () => "reject";
      deploy(cluster, "web", 1, { restart: { condition: RestartCondition.RESTART_ANY, delayMs: 60_000 } });
      // Tasks are rejected after 0, 1, 3 and 7 minutes. The next delay would be 8 minutes.
      cluster.settle(7.5 * 60_000);
      cluster.fate = () => "run";
      cluster.settle(5 * 60_000);
      expect(running(cluster)).to.have.length(1);
    });

    it("gives up after max_attempts and starts again with the next update", () => {
      const cluster = createFakeCluster(5, 1);
      cluster.fate = (task) => (version(task) === "good" ? "run" : "fail");
      const restart = { condition: RestartCondition.RESTART_ON_FAILURE, delayMs: 10, maxAttempts: 7 };
      deploy(cluster, "web", 1, image("bad", { restart }));
      cluster.settle(60_000);
      // Eight tasks have ended. The last one is kept because it records the outcome, and five more as history.
      expect(cluster.tasks().map((task) => task.attempts)).to.have.members([2, 3, 4, 5, 6, 7]);
      expect(cluster.tasks().filter(isLive)).to.have.length(0);
      deploy(cluster, "web", 1, image("good", { restart }));
      cluster.settle(60_000);
      expect(running(cluster).map(version)).to.deep.equal(["good"]);
    });

    it("replaces tasks after every restart of their node, whatever max_attempts is", () => {
      const cluster = createFakeCluster(4, 1);
      deploy(cluster, "web", 1, { restart: { condition: RestartCondition.RESTART_ON_FAILURE, maxAttempts: 1 } });
      cluster.settle();
      for (const nodeRestarted of [false, true, true]) {
        const status = TaskStatus.fromPartial({ state: TaskState.TASK_FAILED, at: cluster.now, nodeRestarted });
        cluster.commit((tx) => tx.put("task", { ...running(cluster)[0]!, status }));
        cluster.settle(10_000);
        expect(running(cluster)).to.have.length(1);
      }
    });

    it("keeps only five ended tasks even if the policy allows many attempts", () => {
      const cluster = createFakeCluster(5, 1);
      cluster.fate = () => "fail";
      const restart = { condition: RestartCondition.RESTART_ANY, delayMs: 1000, maxAttempts: 1_000_000 };
      deploy(cluster, "web", 1, { restart });
      cluster.settle(60_000);
      expect(Math.max(...cluster.tasks().map((task) => task.attempts))).to.be.greaterThan(20);
      expect(cluster.tasks().filter(hasEnded)).to.have.length(5);
    });

    it("counts attempts only within the window", () => {
      const cluster = createFakeCluster(5, 1);
      cluster.fate = () => "fail";
      const restart = { condition: RestartCondition.RESTART_ANY, delayMs: 1000, maxAttempts: 3, windowMs: 2500 };
      deploy(cluster, "web", 1, { restart });
      cluster.settle(60_000);
      expect(cluster.tasks().filter(isLive).length + cluster.tasks().filter(hasEnded).length).to.be.greaterThan(3);
      expect(cluster.tasks().some((task) => task.desiredState === TaskState.TASK_COMPLETE)).to.equal(false);
    });

    it("does not restart completed tasks with the conditions on-failure and none", () => {
      for (const condition of [RestartCondition.RESTART_ON_FAILURE, RestartCondition.RESTART_NONE]) {
        const cluster = createFakeCluster(6, 2);
        cluster.fate = () => "complete";
        deploy(cluster, "web", 2, { restart: { condition } });
        cluster.settle(60_000);
        expect(cluster.tasks().map(observed)).to.deep.equal([TaskState.TASK_COMPLETE, TaskState.TASK_COMPLETE]);
        deploy(cluster, "web", 1, { restart: { condition } });
        cluster.settle(60_000);
        expect(cluster.tasks()).to.have.length(1);
      }
    });
  });

  describe("nodes", () => {
    it("replaces the tasks of a node that is down, and keeps the old tasks and their addresses for a day", () => {
      const cluster = createFakeCluster(7, 3);
      deploy(cluster, "web", 3);
      cluster.settle();
      setNode(cluster, "n1", NodeState.NODE_DOWN);
      cluster.settle();
      expect(slots(running(cluster).filter((task) => task.nodeId !== "n1"))).to.deep.equal([1, 2, 3]);
      const [old] = cluster.tasks().filter((task) => task.nodeId === "n1");
      expect(old).to.include({ desiredState: TaskState.TASK_SHUTDOWN });
      expect(observed(old!)).to.equal(TaskState.TASK_RUNNING);
      cluster.settle(24 * 3_600_000);
      expect(observed(cluster.state.get("task", old!.id)!)).to.equal(TaskState.TASK_ORPHANED);
    });

    it("never starts a second task with the restart condition none", () => {
      const cluster = createFakeCluster(19, 2);
      deploy(cluster, "web", 2, { restart: { condition: RestartCondition.RESTART_NONE } });
      cluster.settle();
      const before = cluster.tasks();
      setNode(cluster, "n1", NodeState.NODE_DOWN);
      cluster.settle(60_000);
      expect(cluster.tasks()).to.deep.equal(before);
      setNode(cluster, "n1", NodeState.NODE_READY);
      setNode(cluster, "n2", NodeState.NODE_READY, NodeAvailability.DRAIN);
      cluster.settle(60_000);
      expect(cluster.tasks()).to.have.length(2);
      expect(running(cluster).map((task) => task.nodeId)).to.deep.equal(["n1"]);
    });

    it("replaces the tasks of a removed node immediately", () => {
      const cluster = createFakeCluster(9, 2);
      deploy(cluster, "web", 2);
      cluster.settle();
      cluster.commit((tx) => tx.delete("node", "n1"));
      cluster.settle();
      expect(slots(running(cluster))).to.deep.equal([1, 2]);
      expect(running(cluster).every((task) => task.nodeId === "n2")).to.equal(true);
    });

    it("moves the tasks of a drained node, but not those of a paused one", () => {
      const cluster = createFakeCluster(10, 2);
      deploy(cluster, "web", 4);
      cluster.settle();
      setNode(cluster, "n2", NodeState.NODE_READY, NodeAvailability.PAUSE);
      cluster.settle();
      expect(running(cluster).filter((task) => task.nodeId === "n2")).to.have.length(2);
      setNode(cluster, "n2", NodeState.NODE_READY, NodeAvailability.DRAIN);
      cluster.settle();
      expect(slots(running(cluster))).to.deep.equal([1, 2, 3, 4]);
      expect(running(cluster).every((task) => task.nodeId === "n1")).to.equal(true);
    });

    it("drains a node with the parallelism of the service's updates", () => {
      const cluster = createFakeCluster(18, 2);
      deploy(cluster, "web", 8, {}, { update: { parallelism: 2 } });
      cluster.settle();
      setNode(cluster, "n1", NodeState.NODE_READY, NodeAvailability.DRAIN);
      let fewest = 8;
      while (step(cluster)) fewest = Math.min(fewest, running(cluster).length);
      expect(fewest).to.equal(6);
      expect(running(cluster).map((task) => task.nodeId)).to.deep.equal(Array(8).fill("n2"));
    });

    describe("drained, with start-first", () => {
      const DRAIN = NodeAvailability.DRAIN;
      const startFirst = { update: { parallelism: 2, order: UpdateOrder.START_FIRST } };
      const bySlot = (tasks: readonly Task[]) => [...Map.groupBy(tasks, (task) => task.slot).values()];

      it("stops a task only after its replacement runs, two slots at a time", () => {
        const cluster = createFakeCluster(20, 3);
        deploy(cluster, "web", 9, {}, startFirst);
        cluster.settle();
        setNode(cluster, "n1", NodeState.NODE_READY, DRAIN);
        while (step(cluster)) {
          expect(slots(bySlot(running(cluster)).map(([task]) => task!))).to.deep.equal([1, 2, 3, 4, 5, 6, 7, 8, 9]);
          expect(bySlot(cluster.tasks().filter(isLive)).filter((members) => members.length > 1).length).to.be.at.most(
            2,
          );
        }
        expect(cluster.tasks().filter(isLive)).to.have.length(9);
        expect(running(cluster).map(nodeOf)).not.to.include("n1");
      });

      it("moves the replacement if its node is drained too", () => {
        const cluster = createFakeCluster(21, 3);
        deploy(cluster, "web", 1, {}, startFirst);
        cluster.settle();
        const [old] = running(cluster);
        setNode(cluster, old!.nodeId, NodeState.NODE_READY, DRAIN);
        cluster.control();
        const [replacement] = cluster.tasks().filter((task) => task.id !== old!.id);
        setNode(cluster, replacement!.nodeId, NodeState.NODE_READY, DRAIN);
        while (step(cluster)) expect(running(cluster)).not.to.have.length(0);
        expect(cluster.tasks().filter(isLive)).to.have.length(1);
        expect([old!.nodeId, replacement!.nodeId]).not.to.include(running(cluster)[0]!.nodeId);
      });

      it("keeps the old task running as long as no other node can take it", () => {
        const cluster = createFakeCluster(22, 2);
        deploy(cluster, "web", 2, {}, startFirst);
        cluster.settle();
        for (const id of ["n1", "n2"]) setNode(cluster, id, NodeState.NODE_READY, DRAIN);
        cluster.settle();
        expect(slots(running(cluster))).to.deep.equal([1, 2]);
        setNode(cluster, "n2", NodeState.NODE_READY);
        cluster.settle();
        expect(cluster.tasks().filter(isLive).map(nodeOf)).to.deep.equal(["n2", "n2"]);
      });

      it("restarts a failing replacement, and keeps the old task when its attempts are used up", () => {
        const cluster = createFakeCluster(23, 2);
        const restart = { condition: RestartCondition.RESTART_ANY, delayMs: 1000, maxAttempts: 3 };
        deploy(cluster, "web", 1, { restart }, startFirst);
        cluster.settle();
        const [old] = running(cluster);
        cluster.fate = (task) => (task.nodeId === old!.nodeId ? "run" : "reject");
        setNode(cluster, old!.nodeId, NodeState.NODE_READY, DRAIN);
        cluster.settle(1500);
        expect(cluster.tasks().filter(hasEnded)).to.have.length(2);
        cluster.settle(60_000);
        expect(cluster.tasks().filter(hasEnded)).to.have.length(4);
        expect(running(cluster).map((task) => task.id)).to.deep.equal([old!.id]);
        cluster.fate = () => "run";
        deploy(cluster, "web", 1, image("2", { restart }), startFirst);
        cluster.settle(60_000);
        expect(cluster.tasks().filter(isLive).map(version)).to.deep.equal(["2"]);
        expect(running(cluster)[0]!.nodeId).not.to.equal(old!.nodeId);
      });

      it("replaces at the drain deadline what still runs on the node", () => {
        const cluster = createFakeCluster(25, 3);
        deploy(
          cluster,
          "web",
          6,
          { restart: { condition: RestartCondition.RESTART_ANY, delayMs: 60_000 } },
          startFirst,
        );
        cluster.settle();
        // The replacements are rejected everywhere, so the old tasks stay.
        cluster.fate = (task) => (isRunning(task) ? "run" : "reject");
        const deadline = cluster.now + 600_000;
        setNode(cluster, "n1", NodeState.NODE_READY, DRAIN);
        cluster.commit((tx) => tx.put("node", { ...tx.get("node", "n1")!, drainDeadline: deadline }));
        const onDrained = () => cluster.tasks().filter((task) => isLive(task) && task.nodeId === "n1").length;
        cluster.settle(599_999);
        expect(onDrained()).to.equal(2);
        // The fake cluster keeps nothing between passes, like a new leader.
        expect(cluster.control().wakeAt).to.equal(deadline);
        cluster.now = deadline;
        cluster.fate = () => "run";
        cluster.control();
        expect(onDrained()).to.equal(0);
        cluster.settle(600_000);
        expect(slots(running(cluster))).to.deep.equal([1, 2, 3, 4, 5, 6]);
      });

      it("waits for the new tasks of an update in progress", () => {
        const cluster = createFakeCluster(24, 2);
        deploy(cluster, "web", 4, image("1"), startFirst);
        cluster.settle();
        deploy(cluster, "web", 4, image("2"), startFirst);
        cluster.control();
        setNode(cluster, "n1", NodeState.NODE_READY, DRAIN);
        while (step(cluster)) expect(bySlot(running(cluster))).to.have.length(4);
        cluster.settle(60_000);
        expect(cluster.tasks().filter(isLive).map(version)).to.deep.equal(Array(4).fill("2"));
        expect(running(cluster).map(nodeOf)).to.deep.equal(Array(4).fill("n2"));
      });
    });

    it("moves tasks when a changed label violates their constraints", () => {
      const cluster = createFakeCluster(11, 2);
      const label = (id: string, rack: string): void =>
        cluster.commit((tx) => {
          const node = tx.get("node", id)!;
          tx.put("node", { ...node, spec: { ...node.spec!, annotations: { name: "", labels: { rack } } } });
        });
      label("n1", "a");
      deploy(cluster, "web", 2, { placement: { constraints: ["node.labels.rack==a"] } });
      cluster.settle();
      expect(running(cluster).map((task) => task.nodeId)).to.deep.equal(["n1", "n1"]);
      label("n2", "a");
      label("n1", "b");
      cluster.control({ services: [], nodes: ["n1"] });
      cluster.settle();
      expect(running(cluster).map((task) => task.nodeId)).to.deep.equal(["n2", "n2"]);
    });
  });

  describe("update", () => {
    for (const order of [UpdateOrder.STOP_FIRST, UpdateOrder.START_FIRST])
      it(`updates ${order === UpdateOrder.STOP_FIRST ? "stop-first" : "start-first"}, two slots at a time`, () => {
        const cluster = createFakeCluster(12, 3);
        const rest = { update: { parallelism: 2, order, monitorMs: 5000 } };
        deploy(cluster, "web", 6, image("1"), rest);
        cluster.settle();
        deploy(cluster, "web", 6, image("2"), rest);
        let fewest = 6;
        // Three batches with a monitor time of 5 s each.
        for (const until = cluster.now + 14_500; cluster.now < until; cluster.now += 500) {
          while (step(cluster)) {
            fewest = Math.min(fewest, running(cluster).length);
            for (const members of Map.groupBy(running(cluster), (task) => task.slot).values())
              expect(members.length).to.be.at.most(order === UpdateOrder.STOP_FIRST ? 1 : 2);
          }
          expect(updateState(cluster)).to.equal(UpdateState.UPDATE_UPDATING);
        }
        expect(fewest).to.equal(order === UpdateOrder.STOP_FIRST ? 4 : 6);
        cluster.settle(1000);
        expect(updateState(cluster)).to.equal(UpdateState.UPDATE_COMPLETED);
        expect(running(cluster).map(version)).to.deep.equal(Array(6).fill("2"));
      });

    it("waits for the delay between slots", () => {
      const cluster = createFakeCluster(13, 1);
      const rest = { update: { parallelism: 1, delayMs: 10_000, order: UpdateOrder.STOP_FIRST } };
      deploy(cluster, "web", 3, image("1"), rest);
      cluster.settle();
      deploy(cluster, "web", 3, image("2"), rest);
      cluster.settle(9_000);
      expect(running(cluster).filter((task) => version(task) === "2")).to.have.length(1);
      cluster.settle(10_000);
      expect(running(cluster).filter((task) => version(task) === "2")).to.have.length(2);
    });

    /** Advances time in small steps, so that tasks can fail in between. */
    const pass = (cluster: FakeCluster, forMs: number): void => {
      for (const until = cluster.now + forMs; cluster.now < until; cluster.now += 250) while (step(cluster));
    };

    it("replaces only one replica by a version that crashes after two seconds, with default settings", () => {
      const cluster = createFakeCluster(26, 3);
      cluster.fate = (task) => (version(task) === "bad" && changedAt(task) + 2000 <= cluster.now ? "fail" : "run");
      deploy(cluster, "web", 3, image("good"), { update: DEFAULT_UPDATE });
      cluster.settle(60_000);
      deploy(cluster, "web", 3, image("bad"), { update: DEFAULT_UPDATE });
      pass(cluster, 60_000);
      expect(updateState(cluster)).to.equal(UpdateState.UPDATE_PAUSED);
      expect(running(cluster).filter((task) => version(task) === "good")).to.have.length(2);
    });

    it("rolls out faster the more tasks have run for the monitor time", () => {
      const cluster = createFakeCluster(27, 3);
      deploy(cluster, "web", 32, image("1"), { update: DEFAULT_UPDATE });
      cluster.settle(60_000);
      deploy(cluster, "web", 32, image("2"), { update: DEFAULT_UPDATE });
      const batches: number[] = [];
      for (const until = cluster.now + 40_000; cluster.now < until; cluster.now += 5000) {
        while (step(cluster)) expect(running(cluster).length).to.be.at.least(31);
        batches.push(running(cluster).filter((task) => version(task) === "2").length);
      }
      expect(batches).to.deep.equal([1, 2, 4, 8, 16, 32, 32, 32]);
      expect(updateState(cluster)).to.equal(UpdateState.UPDATE_COMPLETED);
    });

    const onePerNode = { placement: { maxReplicasPerNode: 1 } };
    for (const when of ["before the update", "during the update"])
      it(`stops no other replica while one has no node, because its node is drained ${when}`, () => {
        const cluster = createFakeCluster(28, 3);
        deploy(cluster, "web", 3, image("1", onePerNode), { update: DEFAULT_UPDATE });
        cluster.settle(60_000);
        const drain = () => setNode(cluster, "n1", NodeState.NODE_READY, NodeAvailability.DRAIN);
        if (when === "before the update") drain();
        cluster.settle(60_000);
        deploy(cluster, "web", 3, image("2", onePerNode), { update: DEFAULT_UPDATE });
        if (when === "during the update") {
          pass(cluster, 1000);
          drain();
        }
        for (const until = cluster.now + 60_000; cluster.now < until; cluster.now += 250)
          while (step(cluster)) expect(running(cluster).length).to.be.at.least(2);
        expect(running(cluster).map(version)).to.deep.equal(["1", "1"]);
        setNode(cluster, "n1", NodeState.NODE_READY);
        cluster.settle(60_000);
        expect(running(cluster).map(version)).to.deep.equal(["2", "2", "2"]);
        expect(updateState(cluster)).to.equal(UpdateState.UPDATE_COMPLETED);
      });

    it("stops no second replica when another update begins while the first new task waits for a node", () => {
      const cluster = createFakeCluster(32, 3);
      deploy(cluster, "web", 3, image("0", onePerNode), { update: DEFAULT_UPDATE });
      cluster.settle(60_000);
      for (const name of ["1", "2", "3"]) {
        deploy(cluster, "web", 3, image(name, onePerNode), { update: DEFAULT_UPDATE });
        // The old task has not ended yet, so its node is not free.
        for (let passes = 0; passes < 3; passes++) cluster.control();
        expect(running(cluster)).to.have.length(2);
      }
    });

    it("stops no replica whose new task would find no node", () => {
      const cluster = createFakeCluster(29, 3);
      deploy(cluster, "web", 3, image("1"), { update: DEFAULT_UPDATE });
      cluster.settle(60_000);
      deploy(cluster, "web", 3, image("2", { reservations: { memoryBytes: 1e15 } }), { update: DEFAULT_UPDATE });
      cluster.settle(600_000);
      expect(running(cluster).map(version)).to.deep.equal(["1", "1", "1"]);
    });

    const placed = (...constraints: string[]) => image("1", { placement: { constraints } });

    it("keeps tasks whose nodes satisfy the new constraints, and applies these to them from then on", () => {
      const cluster = createFakeCluster(30, 3);
      deploy(cluster, "web", 2, placed("node.hostname!=n3"));
      cluster.settle(60_000);
      const before = running(cluster).map((task) => task.id);
      deploy(cluster, "web", 2, placed("node.hostname!=n4"));
      cluster.settle(60_000);
      expect(running(cluster).map((task) => task.id)).to.deep.equal(before);
      expect(running(cluster).map((task) => task.spec?.placement?.constraints)).to.deep.equal([
        ["node.hostname!=n4"],
        ["node.hostname!=n4"],
      ]);
      deploy(cluster, "web", 2, placed("node.hostname==n3"));
      cluster.settle(60_000);
      expect(running(cluster).map(nodeOf)).to.deep.equal(["n3", "n3"]);
    });

    it("keeps tasks that take over a new version of a file, but no others", () => {
      const cluster = createFakeCluster(33, 3);
      const withFile = (id: string, signal: string) =>
        image("1", { container: { configs: [{ id, name: "app", target: "/app.conf", signal }] } });
      const deployed = (id: string, signal: string): string[] => {
        deploy(cluster, "web", 2, withFile(id, signal));
        cluster.settle(60_000);
        const tasks = running(cluster);
        expect(tasks.map((task) => task.spec?.container?.configs[0]?.id)).to.deep.equal([id, id]);
        return tasks.map((task) => task.id);
      };
      const before = deployed("v1", "HUP");
      expect(deployed("v2", "HUP")).to.deep.equal(before);
      const restarted = deployed("v3", "");
      expect(restarted).not.to.include.members(before);
      expect(deployed("v4", "")).not.to.include.members(restarted);
    });

    it("pauses without stopping any task when no node satisfies the new constraints", () => {
      const cluster = createFakeCluster(31, 2);
      deploy(cluster, "web", 2, placed());
      cluster.settle(60_000);
      const before = running(cluster);
      deploy(cluster, "web", 2, placed("node.labels.rack==a"));
      cluster.settle(60_000);
      expect(running(cluster)).to.deep.equal(before);
      expect(updateState(cluster)).to.equal(UpdateState.UPDATE_PAUSED);
      const { message } = cluster.state.get("service", "web")!.updateStatus!;
      expect(message).to.equal("no active node satisfies node.labels.rack==a");
      deploy(cluster, "web", 2, placed("node.hostname==n1"));
      cluster.settle(60_000);
      expect(running(cluster).map(nodeOf)).to.deep.equal(["n1", "n1"]);
    });

    it("looks at few nodes of a large cluster for a step of an update", () => {
      const cluster = createFakeCluster(31, 100);
      deploy(cluster, "web", 2, image("1"));
      cluster.settle(60_000);
      deploy(cluster, "web", 2, image("2"));
      const tx = cluster.state.begin();
      const all = tx.all.bind(tx);
      let nodes = 0;
      tx.all = function* (table) {
        for (const object of all(table)) {
          if (table === "node") nodes++;
          yield object;
        }
      };
      const dirty = { services: new Set(["web"]), nodes: new Set<string>() };
      const { created } = orchestrate(tx, { now: cluster.now, newId: () => "replacement" }, dirty);
      expect(created).to.have.length(1);
      expect(nodes).to.be.below(10);
    });

    it("pauses without stopping any task when no node supports the new network", () => {
      const cluster = createFakeCluster(31, 2);
      deploy(cluster, "web", 2, image("1"));
      cluster.settle(60_000);
      const before = running(cluster);
      cluster.commit((tx) => {
        const spec = { annotations: { name: "private" }, driver: "overlay", options: { encrypted: "aes-gcm-128" } };
        tx.put("network", Network.fromPartial({ id: "private", spec }));
        for (const node of [...tx.all("node")])
          tx.put("node", {
            ...node,
            description: NodeDescription.fromPartial({ ...node.description, capabilities: { esp: "missing" } }),
          });
      });
      deploy(cluster, "web", 2, image("1", { networks: [{ target: "private" }] }));
      cluster.settle(60_000);
      expect(running(cluster)).to.deep.equal(before);
      const { state, message } = cluster.state.get("service", "web")!.updateStatus!;
      expect([state, message]).to.deep.equal([UpdateState.UPDATE_PAUSED, "no suitable node supports network private"]);
    });

    it("replaces every task when forced, even if the spec is otherwise equal", () => {
      const cluster = createFakeCluster(14, 2);
      deploy(cluster, "web", 2, image("1"));
      cluster.settle();
      const before = new Set(running(cluster).map((task) => task.id));
      deploy(cluster, "web", 2, image("1", { forceUpdate: 1 }));
      cluster.settle(60_000);
      expect(running(cluster)).to.have.length(2);
      expect(running(cluster).some((task) => before.has(task.id))).to.equal(false);
    });

    it("replaces every task when a host port is added", () => {
      const cluster = createFakeCluster(14, 2);
      const port = { protocol: PortProtocol.TCP, target: 80, published: 8081, mode: PortMode.HOST };
      deploy(cluster, "web", 2);
      cluster.settle();
      const before = new Set(running(cluster).map((task) => task.id));
      deploy(cluster, "web", 2, {}, { ports: [port] });
      cluster.settle(60_000);
      expect(running(cluster)).to.have.length(2);
      expect(running(cluster).some((task) => before.has(task.id))).to.equal(false);
    });

    it("keeps all tasks when only a label of the service changes", () => {
      const cluster = createFakeCluster(15, 2);
      deploy(cluster, "web", 2, image("1"));
      cluster.settle();
      const before = running(cluster)
        .map((task) => task.id)
        .sort();
      deploy(cluster, "web", 2, image("1"), { annotations: { name: "web", labels: { a: "b" } } });
      cluster.settle(60_000);
      expect(
        running(cluster)
          .map((task) => task.id)
          .sort(),
      ).to.deep.equal(before);
      expect(updateState(cluster)).to.equal(undefined);
    });

    const failing = (
      failureAction: FailureAction,
      maxFailureRatio = 0,
      networks: { readonly target: string }[] = [],
    ): FakeCluster => {
      const cluster = createFakeCluster(16, 2);
      cluster.fate = (task) => (version(task) === "bad" ? "fail" : "run");
      const restart = { condition: RestartCondition.RESTART_ANY, delayMs: 1000 };
      const rest = { update: { parallelism: 1, delayMs: 1000, failureAction, maxFailureRatio, monitorMs: 5000 } };
      deploy(cluster, "web", 4, image("good", { restart, networks }), rest);
      cluster.settle(60_000);
      deploy(cluster, "web", 4, image("bad", { restart }), rest);
      cluster.settle(60_000);
      return cluster;
    };

    it("pauses on failure and keeps the tasks of the other slots", () => {
      const cluster = failing(FailureAction.FAILURE_PAUSE);
      expect(updateState(cluster)).to.equal(UpdateState.UPDATE_PAUSED);
      expect(running(cluster).map(version)).to.deep.equal(["good", "good", "good"]);
      expect(cluster.state.get("service", "web")?.updateStatus?.message).to.equal("1 of 4 tasks failed");
    });

    it("goes on when a node was restarted, which is no failure of the new version", () => {
      const cluster = createFakeCluster(16, 2);
      const restart = { condition: RestartCondition.RESTART_ANY, delayMs: 1000, maxAttempts: 1 };
      const rest = { update: { parallelism: 1, failureAction: FailureAction.FAILURE_ROLLBACK, monitorMs: 5000 } };
      deploy(cluster, "web", 4, image("1", { restart }), rest);
      cluster.settle(60_000);
      deploy(cluster, "web", 4, image("2", { restart }), rest);
      cluster.settle(3_000);
      for (let reboots = 0; reboots < 3; reboots++) {
        const updated = running(cluster).filter((task) => version(task) === "2");
        expect(updated).not.to.have.length(0);
        const status = { state: TaskState.TASK_FAILED, at: cluster.now, exitCode: 255, nodeRestarted: true };
        cluster.commit((tx) => {
          for (const task of updated) tx.put("task", { ...task, status: TaskStatus.fromPartial(status) });
        });
        cluster.settle(3_000);
      }
      cluster.settle(60_000);
      expect(updateState(cluster)).to.equal(UpdateState.UPDATE_COMPLETED);
      expect(running(cluster).map(version)).to.deep.equal(Array(4).fill("2"));
    });

    it("tolerates failures up to the ratio", () => {
      const cluster = failing(FailureAction.FAILURE_PAUSE, 0.25);
      expect(updateState(cluster)).to.equal(UpdateState.UPDATE_PAUSED);
      expect(running(cluster).map(version)).to.deep.equal(["good", "good"]);
    });

    it("continues despite failures with the failure action continue", () => {
      const cluster = failing(FailureAction.FAILURE_CONTINUE);
      expect(updateState(cluster)).to.equal(UpdateState.UPDATE_COMPLETED);
      expect(cluster.tasks().filter(isLive).map(version)).to.deep.equal(Array(4).fill("bad"));
    });

    it("rolls back and keeps the tasks that were never updated", () => {
      const cluster = failing(FailureAction.FAILURE_ROLLBACK);
      expect(updateState(cluster)).to.equal(UpdateState.UPDATE_ROLLBACK_COMPLETED);
      expect(running(cluster).map(version)).to.deep.equal(Array(4).fill("good"));
      expect(
        running(cluster).filter((task) => task.specVersion !== cluster.state.get("service", "web")?.specVersion),
      ).to.have.length(3);
    });

    it("pauses instead of rolling back if a network of the previous spec was removed", () => {
      const cluster = failing(FailureAction.FAILURE_ROLLBACK, 0, [{ target: "gone" }]);
      expect(updateState(cluster)).to.equal(UpdateState.UPDATE_PAUSED);
    });

    it("ignores failures of an earlier attempt", () => {
      const cluster = failing(FailureAction.FAILURE_PAUSE);
      cluster.fate = () => "run";
      cluster.commit((tx) => tx.put("service", { ...tx.get("service", "web")!, updateStatus: undefined }));
      cluster.settle(60_000);
      expect(updateState(cluster)).to.equal(UpdateState.UPDATE_COMPLETED);
      expect(running(cluster).map(version)).to.deep.equal(Array(4).fill("bad"));
    });

    it("never stops the old tasks when an update with start-first fails", () => {
      const cluster = createFakeCluster(17, 2);
      cluster.fate = (task) => (version(task) === "bad" ? "reject" : "run");
      const rest = { update: { parallelism: 1, order: UpdateOrder.START_FIRST, monitorMs: 5000 } };
      deploy(cluster, "web", 3, image("good"), rest);
      cluster.settle(60_000);
      deploy(cluster, "web", 3, image("bad"), rest);
      while (step(cluster)) expect(running(cluster).filter((task) => version(task) === "good")).to.have.length(3);
      cluster.settle(60_000);
      expect(updateState(cluster)).to.equal(UpdateState.UPDATE_PAUSED);
      expect(cluster.tasks().filter(isLive).map(version)).to.deep.equal(["good", "good", "good"]);
    });

    it("scales up with the former version while an update is paused", () => {
      const cluster = failing(FailureAction.FAILURE_PAUSE);
      const before = running(cluster).length;
      const { spec, ...rest } = cluster.state.get("service", "web")!;
      cluster.commit((tx) => tx.put("service", { ...rest, spec: { ...spec!, replicas: spec!.replicas! + 2 } }));
      cluster.settle(60_000);
      expect(updateState(cluster)).to.equal(UpdateState.UPDATE_PAUSED);
      expect(running(cluster).map(version)).to.deep.equal(new Array(before + 2).fill("good"));
    });

    it("runs the former version on new nodes while an update of a global service is paused", () => {
      const cluster = createFakeCluster(18, 2);
      cluster.fate = (task) => (version(task) === "bad" ? "fail" : "run");
      for (const name of ["good", "bad"]) {
        const restart = { condition: RestartCondition.RESTART_ANY, delayMs: 1000 };
        deploy(cluster, "web", 0, image(name, { restart }), { serviceMode: ServiceMode.GLOBAL });
        cluster.settle(60_000);
      }
      cluster.commit((tx) => tx.put("node", makeNode("n3")));
      cluster.settle(60_000);
      expect(updateState(cluster)).to.equal(UpdateState.UPDATE_PAUSED);
      const onNew = running(cluster).filter(({ nodeId }) => nodeId === "n3");
      expect(onNew.map(version)).to.deep.equal(["good"]);
    });

    it("restarts tasks with their own spec while an update is paused", () => {
      const cluster = failing(FailureAction.FAILURE_PAUSE);
      setNode(cluster, "n1", NodeState.NODE_DOWN);
      cluster.settle(60_000);
      expect(
        running(cluster)
          .filter((task) => task.nodeId === "n2")
          .map(version),
      ).to.deep.equal(["good", "good", "good"]);
    });
  });
});
