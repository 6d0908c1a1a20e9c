// Counts the tasks that the leader's controllers read from the state.
import { expect } from "chai";
import { trackLeavingTasks } from "#control-plane/nodes/dispatcher/leaving-tasks.ts";
import { orchestrate } from "#control-plane/orchestrator/orchestrate.ts";
import { createFakeCluster, makeSpec, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { Candidates } from "#control-plane/scheduler/candidates.ts";
import { schedule } from "#control-plane/scheduler/schedule.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { WorkQueue } from "./work-queue.ts";

/** Adds the ids of all tasks that the methods of `tx` return to `read`, and of the cached ones that are checked for writes. */
const recording = <T extends ReadTx>(tx: T, read: Set<string>): T =>
  new Proxy(tx, {
    get(target, name) {
      const member = Reflect.get(target, name);
      if (typeof member !== "function") return member;
      return (...args: unknown[]) => {
        const result = member.apply(target, args);
        if (name === "isWritten" && args[0] === "task") read.add(args[1] as string);
        const objects = name === "all" ? [...result] : [result].flat();
        for (const object of objects) if (object?.desiredState !== undefined) read.add(object.id);
        return name === "all" ? objects.values() : result;
      };
    },
  });

const inState = (task: Task, state: TaskState): Task => ({ ...task, status: { ...task.status!, state, pid: 1 } });

/** A cluster of 100 nodes, whose services have been running for a minute. */
const setup = (names: readonly string[], replicas: number) => {
  const cluster = createFakeCluster(1, 100);
  for (const name of names)
    cluster.commit((tx) => setSpec(tx, name, makeSpec(name, replicas, { networks: [{ target: name }] })));
  cluster.control();
  cluster.commit((tx) => {
    for (const task of cluster.state.all("task")) tx.put("task", inState(task, TaskState.TASK_RUNNING));
  });
  cluster.now += 60_000;
  const queue = new WorkQueue();
  cluster.state.watch((batch) => queue.stateChanged(batch));
  /** Runs one pass, and returns the numbers of tasks that it has read and placed. */
  const pass = (tasks = Number.POSITIVE_INFINITY): { read: number; placed: number } => {
    const read = new Set<string>();
    let created: readonly string[] = [];
    const { dirty } = queue.next(recording(cluster.state, read), cluster.now);
    cluster.commit((plain) => {
      const tx = recording(plain, read);
      ({ created } = orchestrate(tx, cluster.ctx, dirty, { writes: 250, tasks }, undefined, queue.idleSlots));
      for (const id of created) tx.put("task", inState(tx.get("task", id)!, TaskState.TASK_PENDING));
      schedule(tx, cluster.ctx, { tasks: created }, queue.candidates);
    });
    return { read: read.size, placed: created.filter((id) => cluster.state.get("task", id)?.nodeId).length };
  };
  return { cluster, queue, pass };
};

describe("the tasks that the leader reads", () => {
  it("are few when a service of 500 is scaled up, loses a task, or continues an update", () => {
    const { cluster, queue, pass } = setup(["web"], 500);
    expect(pass().read).to.equal(500);
    queue.candidates.load(cluster.state);
    const expectFew = (): void => {
      const { read, placed } = pass();
      expect(placed).to.equal(1);
      expect(read).to.be.below(40);
    };
    const runAgents = (): void => {
      while (cluster.agentStep()) pass();
      cluster.now += 60_000;
    };
    const web = cluster.state.get("service", "web")!;
    cluster.commit((tx) => tx.put("service", { ...web, spec: { ...web.spec!, replicas: 501 } }));
    expectFew();
    cluster.commit((tx) => tx.put("task", inState(cluster.tasks()[7]!, TaskState.TASK_FAILED)));
    expectFew();
    runAgents();
    cluster.commit((tx) => setSpec(tx, "web", makeSpec("web", 501)));
    pass();
    runAgents();
    queue.postpone(["web"]);
    expectFew();
  });

  it("are few when one of 200 starting tasks reports its progress", () => {
    const { cluster, pass } = setup([], 0);
    cluster.commit((tx) => setSpec(tx, "web", makeSpec("web", 200)));
    pass();
    expect(pass().read).to.equal(200);
    cluster.agentStep();
    expect(pass().read).to.be.within(1, 2);
  });

  it("share the limit of a pass with the nodes that the scheduler compares", () => {
    const { cluster, pass } = setup([], 0);
    for (const name of ["web", "api", "db"]) cluster.commit((tx) => setSpec(tx, name, makeSpec(name, 1)));
    expect(pass(40).placed).to.equal(2);
  });

  it("are only those of its first pass, and of networks with stopping tasks, when it is new", () => {
    const { cluster, pass } = setup(["web", "api", "db"], 50);
    expect(pass(50).read).to.equal(50);
    const readForDrains = (): number => {
      const read = new Set<string>();
      trackLeavingTasks({ state: recording(cluster.state, read), sequenceOf: () => undefined, send() {} });
      return read.size;
    };
    expect(readForDrains()).to.equal(0);
    cluster.commit((tx) => tx.put("task", { ...cluster.tasks()[0]!, desiredState: TaskState.TASK_SHUTDOWN }));
    expect(readForDrains()).to.equal(50);
  });

  it("are loaded for the scheduler in portions, which end although nodes keep changing", () => {
    const { state } = setup(["web"], 300).cluster;
    const candidates = new Candidates();
    const portions: number[] = [];
    for (let isDone = false; !isDone && portions.length < 10;) {
      for (const { id } of state.all("node")) candidates.nodeChanged(id);
      const read = new Set<string>();
      isDone = candidates.load(recording(state, read), 120);
      portions.push(read.size);
    }
    expect(portions).to.deep.equal([120, 120, 60]);
  });
});
