import { expect } from "chai";
import {
  createFakeCluster,
  type FakeCluster,
  makeSpec,
  setSpec,
} from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { RolloutPhase } from "#proto/gen/control.ts";
import {
  Dependency,
  RestartCondition,
  ServiceMode,
  type Task,
  TaskState,
  UpdateState,
  UpdateStatus,
} from "#proto/gen/types.ts";
import { isRunning } from "#proto/model/task.ts";
import { rolloutOf } from "./progress.ts";

const deploy = (cluster: FakeCluster, name: string, replicas: number, dependsOn: Partial<Dependency>[] = []): void =>
  cluster.commit((tx) => {
    const restart = { condition: RestartCondition.RESTART_ON_FAILURE, maxAttempts: 1 };
    const dependencies = dependsOn.map((dependency) => Dependency.fromPartial(dependency));
    setSpec(tx, name, makeSpec(name, replicas, { restart }, { dependsOn: dependencies }));
  });
const running = (cluster: FakeCluster, name: string): number => cluster.tasks(name).filter(isRunning).length;
const waitsFor = (cluster: FakeCluster): string => cluster.state.get("service", "web")!.waitsFor;
const SOON_MS = 2000;

/** A cluster in which tasks of `name` have this fate, and all others run. */
const clusterWhere = (name: string, fate: ReturnType<FakeCluster["fate"]>): FakeCluster => {
  const cluster = createFakeCluster(1, 3);
  cluster.fate = (task: Task) => (task.serviceName === name ? fate : "run");
  return cluster;
};

describe("a service that depends on another one", () => {
  it("gets its first tasks when all replicas of the other run", () => {
    const cluster = createFakeCluster(1, 3);
    deploy(cluster, "web", 2, [{ service: "db" }]);
    cluster.settle();
    expect(waitsFor(cluster)).to.equal("db, which does not exist");
    deploy(cluster, "db", 3);
    cluster.control();
    expect(waitsFor(cluster)).to.equal("db to run");
    expect(cluster.tasks("web")).to.deep.equal([]);
    const service = cluster.state.get("service", "web")!;
    const { reasons } = rolloutOf({ tx: cluster.state, service }, [], cluster.now);
    expect(reasons).to.deep.equal([{ error: "waits for db to run", slots: 2 }]);
    cluster.settle(SOON_MS);
    expect([running(cluster, "db"), running(cluster, "web"), waitsFor(cluster)]).to.deep.equal([3, 2, ""]);
  });

  it("can wait only until the containers of the other have started", () => {
    const cluster = createFakeCluster(1, 3);
    deploy(cluster, "db", 1);
    deploy(cluster, "web", 1, [{ service: "db", started: true }]);
    deploy(cluster, "api", 1, [{ service: "db" }]);
    cluster.control();
    const tasksAfter = (startedAt: number): number[] => {
      const task = cluster.tasks("db")[0]!;
      const status = { ...task.status!, state: TaskState.TASK_STARTING, startedAt };
      cluster.commit((tx) => tx.put("task", { ...task, status }));
      cluster.control();
      return [cluster.tasks("web").length, cluster.tasks("api").length];
    };
    expect(tasksAfter(0)).to.deep.equal([0, 0]);
    expect(tasksAfter(1)).to.deep.equal([1, 0]);
  });

  describe("lets the other accept connections while it starts", () => {
    const setup = (dependency: Partial<Dependency>, clusterVersion?: number) => {
      const cluster = createFakeCluster(1, 3);
      const report = (index: number, state: TaskState): boolean => {
        const task = cluster.tasks("db").find(({ slot }) => slot === index + 1)!;
        cluster.commit((tx) => tx.put("task", { ...task, status: { ...task.status!, state, startedAt: 1, pid: 7 } }));
        cluster.control();
        return cluster.state.get("service", "db")!.acceptsWhileStarting === true;
      };
      const node = cluster.state.get("node", "n1")!;
      cluster.commit((tx) => tx.put("node", { ...node, description: { ...node.description!, clusterVersion } }));
      deploy(cluster, "db", 2);
      deploy(cluster, "web", 1, [{ service: "db", ...dependency }]);
      cluster.control();
      cluster.commit((tx) => {
        for (const task of cluster.tasks("db")) tx.put("task", { ...task, desiredState: TaskState.TASK_RUNNING });
      });
      return report;
    };
    const { TASK_STARTING, TASK_RUNNING } = TaskState;

    it("from its own first task until a task of the other is healthy", () => {
      const report = setup({ started: true });
      const steps = [report(0, TASK_STARTING), report(1, TASK_STARTING), report(1, TASK_RUNNING)];
      expect(steps).to.deep.equal([false, true, false]);
    });

    it("also when both are updated, but not when only the other is, or if it has no replicas", () => {
      const acceptsAfter = (replicas: number, ...updated: string[]): boolean => {
        const cluster = createFakeCluster(1, 3);
        const dependsOn = [Dependency.fromPartial({ service: "db", started: true })];
        const set = (name: string, forceUpdate: number) => {
          const spec =
            name === "db"
              ? makeSpec(name, 1, { forceUpdate })
              : makeSpec(name, replicas, { forceUpdate }, { dependsOn });
          cluster.commit((tx) => setSpec(tx, name, spec));
        };
        for (const name of ["web", "db"]) set(name, 0);
        cluster.settle(SOON_MS);
        let hasAccepted = false;
        cluster.state.watch(() => (hasAccepted ||= cluster.state.get("service", "db")!.acceptsWhileStarting === true));
        for (const name of updated) set(name, 1);
        cluster.settle(10 * SOON_MS);
        expect(cluster.state.get("service", "db")!.acceptsWhileStarting).to.equal(undefined);
        return hasAccepted;
      };
      const results = [
        acceptsAfter(1, "web", "db"),
        acceptsAfter(1, "db"),
        acceptsAfter(1, "web"),
        acceptsAfter(0, "web", "db"),
      ];
      expect(results).to.deep.equal([true, false, false, false]);
    });

    it("not if a replica is healthy, or if it waits for health", () => {
      const healthy = setup({ started: true });
      expect([healthy(0, TASK_RUNNING), healthy(1, TASK_STARTING)]).to.deep.equal([false, false]);
      const report = setup({});
      expect([report(0, TASK_STARTING), report(1, TASK_STARTING)]).to.deep.equal([false, false]);
    });
  });

  it("keeps running and can be scaled after the other has failed", () => {
    const cluster = createFakeCluster(2, 3);
    deploy(cluster, "db", 1);
    deploy(cluster, "web", 1, [{ service: "db" }]);
    cluster.settle(SOON_MS);
    cluster.commit((tx) => tx.put("service", { ...tx.get("service", "db")!, pendingDelete: true }));
    cluster.settle(SOON_MS);
    deploy(cluster, "web", 3, [{ service: "db" }]);
    cluster.settle(SOON_MS);
    expect([running(cluster, "db"), running(cluster, "web"), waitsFor(cluster)]).to.deep.equal([0, 3, ""]);
  });

  it("can wait until the other has completed", () => {
    const cluster = clusterWhere("job", "run");
    deploy(cluster, "job", 1);
    deploy(cluster, "web", 1, [{ service: "job", completed: true }]);
    cluster.settle(SOON_MS);
    expect([running(cluster, "job"), waitsFor(cluster)]).to.deep.equal([1, "job to complete"]);
    cluster.fate = (task) => (task.serviceName === "job" ? "complete" : "run");
    cluster.settle(SOON_MS);
    expect([running(cluster, "job"), running(cluster, "web")]).to.deep.equal([0, 1]);
  });

  it("is updated when the new version of a job has completed, and keeps running and scaling until then", () => {
    for (const fate of ["complete", "fail"] as const) {
      const cluster = clusterWhere("job", "complete");
      const versions = (): number[] =>
        cluster
          .tasks("web")
          .filter(isRunning)
          .map(({ specVersion }) => specVersion);
      const spec = (replicas: number, forceUpdate: number) =>
        makeSpec(
          "web",
          replicas,
          { forceUpdate },
          { dependsOn: [Dependency.fromPartial({ service: "job", completed: true })] },
        );
      deploy(cluster, "job", 1);
      cluster.commit((tx) => setSpec(tx, "web", spec(1, 0)));
      cluster.settle(SOON_MS);
      const [old] = versions();
      cluster.fate = () => "run";
      cluster.commit((tx) => {
        const restart = { condition: RestartCondition.RESTART_ON_FAILURE, maxAttempts: 1 };
        setSpec(tx, "job", makeSpec("job", 1, { restart, forceUpdate: 1 }));
        setSpec(tx, "web", spec(2, 1));
        const status = { state: UpdateState.UPDATE_UPDATING, startedAt: cluster.now, stable: { specVersion: old } };
        tx.put("service", { ...tx.get("service", "web"), updateStatus: UpdateStatus.fromPartial(status) });
      });
      cluster.settle(SOON_MS);
      expect([versions(), waitsFor(cluster)]).to.deep.equal([[old, old], "job to complete"]);
      cluster.fate = (task) => (task.serviceName === "job" ? fate : "run");
      cluster.settle(10 * SOON_MS);
      if (fate === "fail") expect([versions(), waitsFor(cluster)]).to.deep.equal([[old, old], "job, which has failed"]);
      else expect([versions(), waitsFor(cluster)]).to.deep.equal([[old! + 1, old! + 1], ""]);
    }
  });

  for (const [kind, rest] of [
    ["service", {}],
    ["job", { serviceMode: ServiceMode.REPLICATED_JOB }],
  ] as const)
    it(`waits for the other's update before each run, if it is a ${kind} whose task has ended`, () => {
      const cluster = clusterWhere("web", "complete");
      const restart = { condition: RestartCondition.RESTART_NONE };
      const deployBoth = (forceUpdate: number) =>
        cluster.commit((tx) => {
          const dependsOn = [Dependency.fromPartial({ service: "db" })];
          setSpec(tx, "web", makeSpec("web", 1, { restart, forceUpdate }, { ...rest, dependsOn }));
          setSpec(tx, "db", makeSpec("db", 1, { forceUpdate }));
        });
      deployBoth(0);
      cluster.settle(10 * SOON_MS);
      deployBoth(1);
      cluster.control();
      expect([cluster.tasks("web").length, waitsFor(cluster)]).to.deep.equal([1, "db to run"]);
      cluster.settle(10 * SOON_MS);
      expect([cluster.tasks("web").length, waitsFor(cluster)]).to.deep.equal([2, ""]);
    });

  it("waits for the other's update if it is not restarted, also while its former task still runs", () => {
    const cluster = clusterWhere("job", "complete");
    const restart = { condition: RestartCondition.RESTART_NONE };
    const deployBoth = (forceUpdate: number) =>
      cluster.commit((tx) => {
        const dependsOn = [Dependency.fromPartial({ service: "db" })];
        setSpec(tx, "web", makeSpec("web", 1, { restart, forceUpdate }, { dependsOn }));
        setSpec(tx, "db", makeSpec("db", 1, { forceUpdate }));
      });
    deployBoth(0);
    cluster.settle(10 * SOON_MS);
    deployBoth(1);
    cluster.control();
    expect([cluster.tasks("web").map(isRunning), waitsFor(cluster)]).to.deep.equal([[true], "db to run"]);
    cluster.settle(10 * SOON_MS);
    expect([cluster.tasks("web").length, waitsFor(cluster)]).to.deep.equal([2, ""]);
  });

  it("is updated without waiting if the job was removed after it had completed", () => {
    const cluster = clusterWhere("job", "complete");
    const spec = (forceUpdate: number) =>
      makeSpec("web", 1, { forceUpdate }, { dependsOn: [Dependency.fromPartial({ service: "job", completed: true })] });
    deploy(cluster, "job", 1);
    cluster.commit((tx) => setSpec(tx, "web", spec(0)));
    cluster.settle(SOON_MS);
    const old = cluster.tasks("web").find(isRunning)!.specVersion;
    cluster.commit((tx) => tx.put("service", { ...tx.get("service", "job")!, pendingDelete: true }));
    cluster.settle(SOON_MS);
    cluster.commit((tx) => setSpec(tx, "web", spec(1)));
    cluster.settle(10 * SOON_MS);
    expect([cluster.tasks("web").find(isRunning)!.specVersion, waitsFor(cluster)]).to.deep.equal([old + 1, ""]);
  });

  it("is blocked if a service can't run on which it depends indirectly", () => {
    const cluster = createFakeCluster(3, 3);
    deploy(cluster, "web", 1, [{ service: "middle" }]);
    deploy(cluster, "middle", 1, [{ service: "none" }]);
    cluster.settle(SOON_MS);
    expect(waitsFor(cluster)).to.equal("middle, which can't start");
    const service = cluster.state.get("service", "web")!;
    expect(rolloutOf({ tx: cluster.state, service }, [], cluster.now).phase).to.equal(RolloutPhase.ROLLOUT_BLOCKED);
    deploy(cluster, "none", 1);
    cluster.settle(3 * SOON_MS);
    expect([running(cluster, "web"), cluster.state.get("service", "web")!.blocked]).to.deep.equal([1, false]);
  });

  it("is no longer blocked when the failed service is updated", () => {
    const cluster = clusterWhere("job", "fail");
    deploy(cluster, "job", 1);
    deploy(cluster, "web", 1, [{ service: "job", completed: true }]);
    cluster.settle(10 * SOON_MS);
    expect(cluster.state.get("service", "web")!.blocked).to.equal(true);
    cluster.commit((tx) => setSpec(tx, "job", makeSpec("job", 1, { forceUpdate: 1 })));
    cluster.control({ services: ["web"], nodes: [] });
    expect(cluster.state.get("service", "web")).to.include({ blocked: false, waitsFor: "job to complete" });
  });

  it("says that the other has failed, and does not wait if it is optional", () => {
    for (const optional of [false, true]) {
      const cluster = clusterWhere("job", "fail");
      deploy(cluster, "job", 1);
      deploy(cluster, "web", 1, [
        { service: "job", completed: true, optional },
        { service: "none", optional: true },
      ]);
      cluster.settle(10 * SOON_MS);
      expect([running(cluster, "web"), waitsFor(cluster)]).to.deep.equal(
        optional ? [1, ""] : [0, "job, which has failed"],
      );
    }
  });
});
