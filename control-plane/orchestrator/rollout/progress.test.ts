import { expect } from "chai";
import { repetitions } from "#base/testing/repetitions.ts";
import {
  createFakeCluster,
  type FakeCluster,
  makeSpec,
  setSpec,
} from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { createWalk } from "#control-plane/orchestrator/testing/random-walk.ts";
import { RolloutPhase, type ServiceRollout } from "#proto/gen/control.ts";
import { RestartCondition, ServiceMode, type Task, type TaskSpec, TaskState, UpdateState } from "#proto/gen/types.ts";
import { createdAt, isRunning, observed } from "#proto/model/task.ts";
import { PROGRAM_ENDED } from "#proto/model/task-error.ts";
import { rolloutOf } from "./progress.ts";
import { DEFAULT_UPDATE } from "./status.ts";

const { ROLLOUT_ARRIVED, ROLLOUT_FAILED, ROLLOUT_PAUSED, ROLLOUT_ROLLED_BACK, ROLLOUT_WORKING } = RolloutPhase;
const SEEDS = repetitions(350);
const STEPS = 300;

const rollout = (cluster: FakeCluster, id = "web"): ServiceRollout =>
  rolloutOf({ tx: cluster.state, service: cluster.state.get("service", id)! }, cluster.tasks(id), cluster.now);

/** An independent check that every replica runs the current spec or has completed it. */
const isDone = (cluster: FakeCluster, id: string): boolean => {
  const { spec } = cluster.state.get("service", id)!;
  const newest = [...Map.groupBy(cluster.tasks(id), (task) => task.slot).values()].map((tasks) => {
    const running = tasks.find(isRunning);
    return running ?? tasks.sort((a, b) => createdAt(b) - createdAt(a) || (a.id < b.id ? 1 : -1))[0]!;
  });
  const isAsSpecified = (task: Task): boolean =>
    task.spec?.container?.env.v === spec?.task?.container?.env.v &&
    (isRunning(task) || observed(task) === TaskState.TASK_COMPLETE);
  // Slots that were removed by scaling down keep their history.
  return newest.filter(isAsSpecified).length === spec?.replicas;
};

describe("rollout of a service", () => {
  it(`reaches the correct final phase when the orchestrator has nothing left to do (${SEEDS} seeds)`, () => {
    const seen = new Map<RolloutPhase, number>();
    for (let seed = 1; seed <= SEEDS; seed++) {
      const rolledBack = new Set<string>();
      const { cluster, act, runLeader, settle } = createWalk(
        seed,
        ({ events }) => {
          for (const event of events) {
            if (event.table !== "service") continue;
            const { id, updateStatus } = event.object;
            if (updateStatus === undefined) rolledBack.delete(id);
            if (updateStatus?.state === UpdateState.UPDATE_ROLLBACK_STARTED) rolledBack.add(id);
          }
        },
        { jobs: seed % 3 !== 0 },
      );
      for (let i = 0; i < STEPS; i++) act();
      // No more user actions, but tasks still fail, so that updates end in all possible ways.
      for (let i = 0; i < STEPS; i++) {
        runLeader();
        cluster.agentStep();
        cluster.now += 100;
      }
      settle();
      cluster.now += 60_000;
      for (const id of ["web", "db"]) {
        const service = cluster.state.get("service", id);
        if (service === undefined) continue;
        const { phase, stableInMs } = rollout(cluster, id);
        const context = `seed ${seed}, ${id}, phase ${phase}`;
        expect(phase, context).not.to.equal(ROLLOUT_WORKING);
        expect(stableInMs, context).to.equal(0);
        const paused = [UpdateState.UPDATE_PAUSED, UpdateState.UPDATE_ROLLBACK_PAUSED] as UpdateState[];
        const isPaused = paused.includes(service.updateStatus?.state ?? 0);
        const arrived = isDone(cluster, id) && !isPaused && !rolledBack.has(id);
        expect(phase === ROLLOUT_ARRIVED, context).to.equal(arrived);
        seen.set(phase, (seen.get(phase) ?? 0) + 1);
      }
    }
    expect([...seen.keys()]).to.have.members([
      ...[ROLLOUT_ARRIVED, ROLLOUT_FAILED, ROLLOUT_PAUSED, ROLLOUT_ROLLED_BACK],
    ]);
  });

  const deploy = (cluster: FakeCluster, replicas: number, v: string, task: Partial<TaskSpec> = {}): void => {
    const container = { image: "localhost/web:1", env: { v } };
    const spec = makeSpec(
      "web",
      replicas,
      { container, ...task },
      { update: DEFAULT_UPDATE, rollback: DEFAULT_UPDATE },
    );
    cluster.commit((tx) => setSpec(tx, "web", spec));
  };

  it("keeps tasks that already have the wanted spec when an update is reverted halfway", () => {
    const cluster = createFakeCluster(1, 2);
    deploy(cluster, 2, "1");
    cluster.settle(60_000);
    deploy(cluster, 2, "2");
    while (cluster.control() && cluster.agentStep());
    expect(rollout(cluster)).to.deep.include({ phase: ROLLOUT_WORKING, desired: 2, running: 2, updated: 1 });
    expect(rollout(cluster).slots.map(({ outdated }) => outdated)).to.deep.equal([false, true]);
    deploy(cluster, 2, "1");
    cluster.settle(60_000);
    expect(rollout(cluster)).to.deep.include({ phase: ROLLOUT_ARRIVED, stableInMs: 0, updated: 2 });
  });

  it("reports how long the newest tasks are still monitored", () => {
    const cluster = createFakeCluster(2, 2);
    deploy(cluster, 2, "1");
    cluster.settle();
    expect(rollout(cluster)).to.deep.include({ phase: ROLLOUT_ARRIVED, stableInMs: 5000 });
    cluster.now += 4000;
    expect(rollout(cluster).stableInMs).to.equal(1000);
  });

  it("ends when the tasks of a job have completed or failed", () => {
    const restart = { condition: RestartCondition.RESTART_NONE, delayMs: 0, maxAttempts: 0, windowMs: 0 };
    for (const [fate, phase] of [
      ["complete", ROLLOUT_ARRIVED],
      ["fail", ROLLOUT_FAILED],
    ] as const) {
      const cluster = createFakeCluster(3, 2);
      cluster.fate = () => fate;
      deploy(cluster, 2, "1", { restart });
      cluster.settle();
      expect(rollout(cluster)).to.deep.include({ phase, stableInMs: 0, completed: fate === "complete" ? 2 : 0 });
    }
  });

  it("of a job never goes back", () => {
    const cluster = createFakeCluster(3, 2);
    cluster.fate = () => "complete";
    const job = { serviceMode: ServiceMode.REPLICATED_JOB, maxConcurrent: 2 };
    const restart = { condition: RestartCondition.RESTART_ON_FAILURE };
    cluster.commit((tx) => setSpec(tx, "web", makeSpec("web", 5, { restart }, job)));
    let last = 0;
    for (let steps = 0; last < 5; steps++) {
      cluster.control();
      cluster.agentStep();
      const { updated, completed } = rollout(cluster);
      expect(updated + completed, `step ${steps}`).to.be.at.least(last);
      last = updated + completed;
    }
  });

  it("reports that a program ends again and again, even without an error", () => {
    const cluster = createFakeCluster(3, 2);
    const seen = new Set<string>();
    cluster.fate = () => "complete";
    deploy(cluster, 1, "1");
    for (let steps = 0; steps < 50; steps++) {
      cluster.control();
      cluster.agentStep();
      cluster.now += 1_000;
      for (const { error } of rollout(cluster).reasons) seen.add(error);
    }
    expect([...seen]).to.deep.equal([PROGRAM_ENDED]);
  });

  it("counts the restarts of a failing replica, unless its restart policy ends them", () => {
    const countsWith = (maxAttempts: number): number[] => {
      const cluster = createFakeCluster(3, 2);
      cluster.fate = () => "fail";
      const restart = { condition: RestartCondition.RESTART_ANY, delayMs: 5_000, maxAttempts, windowMs: 0 };
      deploy(cluster, 1, "1", { restart });
      const seen = new Set<number>();
      for (let steps = 0; steps < 100; steps++) {
        cluster.control();
        cluster.agentStep();
        cluster.now += 1_000;
        seen.add(rollout(cluster).restarts);
      }
      return [...seen];
    };
    expect(countsWith(0).slice(0, 4)).to.deep.equal([0, 1, 2, 3]);
    expect(countsWith(5)).to.deep.equal([0]);
  });

  it("reports why a replica does not run", () => {
    const cluster = createFakeCluster(4, 2);
    deploy(cluster, 3, "1", {
      placement: { constraints: ["node.hostname==n9"], spread: [], maxReplicasPerNode: 0, platforms: [] },
    });
    cluster.settle();
    const { phase, reasons } = rollout(cluster);
    expect(phase).to.equal(ROLLOUT_WORKING);
    expect(reasons).to.have.length(1);
    expect(reasons[0]!.slots).to.equal(3);
    expect(reasons[0]!.error).to.match(/^no suitable node/);
  });
});
