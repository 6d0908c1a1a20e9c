import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import { deployStack } from "#control-plane/operations/index.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { createFakeCluster, makeSpec, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { DeployStackRequest, RolloutPhase, type ServiceRollout } from "#proto/gen/control.ts";
import { NodeState, RestartCondition, ServiceMode, TaskState, UpdateOrder } from "#proto/gen/types.ts";
import { followService } from "./follow-service.ts";

describe("following a service", () => {
  it("yields the rollout at the start and after each change, and ends when the service is removed", async () => {
    const cluster = createFakeCluster(1, 2);
    cluster.commit((tx) => {
      setSpec(tx, "web", makeSpec("web", 2));
      setSpec(tx, "db", makeSpec("db", 1));
    });
    const { signal } = new AbortController();
    const rollouts = followService(cluster.state, { id: "web" }, { signal }, () => cluster.now);
    const next = async (): Promise<ServiceRollout> => (await rollouts.next()).value;
    expect(await next()).to.deep.include({ phase: RolloutPhase.ROLLOUT_WORKING, desired: 2, running: 0 });
    const waiting = next();
    cluster.settle();
    expect(await waiting).to.deep.include({ phase: RolloutPhase.ROLLOUT_ARRIVED, running: 2 });
    const later = next();
    // Changes of other services are not reported.
    cluster.commit((tx) => setSpec(tx, "db", makeSpec("db", 3)));
    cluster.commit((tx) => tx.delete("service", "web"));
    expect((await later).phase).to.equal(RolloutPhase.ROLLOUT_REMOVED);
    expect((await rollouts.next()).done).to.equal(true);
  });

  it("does not arrive while a task with a volume is being removed", async () => {
    const cluster = createFakeCluster(1, 1);
    const task = {
      container: { image: "localhost/web:1", mounts: [{ type: "volume", source: "data", target: "/data" }] },
    };
    cluster.commit((tx) => setSpec(tx, "web", makeSpec("web", 1, task)));
    cluster.settle();
    cluster.commit((tx) => tx.put("service", { ...tx.get("service", "web"), spec: makeSpec("web", 0, task) }));
    cluster.control();
    const rollouts = followService(cluster.state, { id: "web" }, new AbortController(), () => cluster.now);
    expect((await rollouts.next()).value.phase).to.equal(RolloutPhase.ROLLOUT_WORKING);
    cluster.settle();
    expect((await rollouts.next()).value.phase).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
    await rollouts.return(undefined);
  });

  it("counts the former tasks that may still run, until their node is gone", async () => {
    const cluster = createFakeCluster(1, 1);
    cluster.commit((tx) => setSpec(tx, "web", makeSpec("web", 2)));
    cluster.settle();
    cluster.commit((tx) => tx.put("service", { ...tx.get("service", "web"), spec: makeSpec("web", 0) }));
    cluster.control();
    const rollouts = followService(cluster.state, { id: "web" }, new AbortController(), () => cluster.now);
    expect((await rollouts.next()).value).to.include({ phase: RolloutPhase.ROLLOUT_ARRIVED, stopping: 2 });
    cluster.commit((tx) => tx.put("node", { ...tx.get("node", "n1"), status: { state: NodeState.NODE_DOWN } }));
    expect((await rollouts.next()).value.stopping).to.equal(0);
    await rollouts.return(undefined);
  });

  for (const order of [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
    it(`waits for tasks of any version if the client accepts the paused update, with order ${order}`, async () => {
      const c = operatedCluster(2);
      const release = (version) => ({
        replicas: 2,
        update: { order, parallelism: 1, monitorMs: 5_000 },
        task: { container: { env: { version } } },
      });
      c.create("web", release("1"));
      c.settle();
      const { id, specVersion } = c.update("web", release("bad"));
      c.settle();
      const rollout = async (acceptedPause) => {
        for await (const first of followService(c.state, { id, acceptedPause }, new AbortController(), () => c.ctx.now))
          return first;
      };
      for (const other of [undefined, specVersion - 1])
        expect((await rollout(other)).phase).to.equal(RolloutPhase.ROLLOUT_PAUSED);
      c.cluster.fate = () => "run";
      c.settle();
      expect(await rollout(specVersion)).to.include({ phase: RolloutPhase.ROLLOUT_ARRIVED, running: 2 });
      c.cluster.fate = (task) => (task.specVersion < specVersion ? "fail" : "run");
      const old = c.running("web").find((task) => task.specVersion < specVersion);
      c.run((tx) => tx.put("task", { ...old, status: { ...old.status, state: TaskState.TASK_FAILED } }));
      c.settle();
      const failing = await rollout(specVersion);
      expect(failing).to.include({ phase: RolloutPhase.ROLLOUT_WORKING, running: 1 });
      expect(failing.restarts).to.be.above(0);
    });

  for (const [condition, awaited] of [RestartCondition.RESTART_NONE, RestartCondition.RESTART_ON_FAILURE].flatMap(
    (each) => ["migrate", "seed", "warm"].map((name) => [each, name]),
  ))
    describe(`whose update waits for ${awaited}, and the migration has the restart condition ${condition}`, () => {
      const setup = (...versions) => {
        const c = operatedCluster(2);
        const fates = { 1: "complete", bad: "fail", slow: "run" };
        const servers = { web: "run", api: "run" };
        c.cluster.fate = ({ serviceName, spec: { container } }) =>
          container.env.isBroken ? "fail" : (servers[serviceName] ?? fates[container.env.version]);
        for (const version of versions) {
          const container = { env: { version } };
          const needs = (service) => [{ service, completed: true }];
          const task = { container, restart: { condition, delayMs: 20_000 } };
          const services = [
            c.specOf("web", { replicas: 2, task: { container }, dependsOn: needs(awaited) }),
            c.specOf("migrate", { task }),
            c.specOf("seed", { serviceMode: ServiceMode.REPLICATED_JOB, task, dependsOn: needs("migrate") }),
            c.specOf("api", { task: { container }, dependsOn: needs("migrate") }),
            c.specOf("warm", { serviceMode: ServiceMode.REPLICATED_JOB, task, dependsOn: [{ service: "api" }] }),
          ];
          c.run((tx) => finish(deployStack(tx, c.ctx, DeployStackRequest.fromPartial({ name: "s", services }))));
          c.settle(30_000);
        }
        const scale = (replicas) => c.update("web", { ...c.service("web").spec, replicas });
        const follow = (acceptsFailedWait) =>
          followService(
            c.state,
            { id: c.service("web").id, acceptsFailedWait },
            new AbortController(),
            () => c.ctx.now,
          );
        const rollout = async (accepts) => {
          for await (const first of follow(accepts)) return first;
        };
        return { c, scale, follow, rollout };
      };

      it("arrives when the former version is scaled, if the client accepts the failure", async () => {
        const { c, scale, rollout } = setup("1", "bad");
        for (const replicas of [4, 1, 0, 2]) {
          scale(replicas);
          expect((await rollout(true)).phase).to.equal(RolloutPhase.ROLLOUT_WORKING);
          c.settle(30_000);
          const accepted = await rollout(true);
          expect(accepted).to.include({ phase: RolloutPhase.ROLLOUT_ARRIVED, running: replicas });
          expect(accepted.acceptedWait).to.include(awaited);
        }
        expect((await rollout(false)).phase).not.to.equal(RolloutPhase.ROLLOUT_ARRIVED);
      });

      if (awaited === "migrate")
        it("stays paused if its update is paused too, but arrives at no replicas", async () => {
          const { c, scale, rollout } = setup("1");
          const change = (name, env) => {
            const { spec } = c.service(name);
            c.update(name, { ...spec, task: { ...spec.task, container: { ...spec.task.container, env } } });
            c.settle(60_000);
          };
          change("web", { isBroken: "yes" });
          change("migrate", { version: "bad" });
          expect((await rollout(true)).phase).to.equal(RolloutPhase.ROLLOUT_PAUSED);
          scale(0);
          c.settle(30_000);
          const accepted = await rollout(true);
          expect(accepted.phase).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
          expect(accepted.acceptedWait).to.include(awaited);
        });

      if (condition === RestartCondition.RESTART_ON_FAILURE)
        it("names the migration when it has failed, although the wait goes on", async () => {
          const { c, follow } = setup("1", "slow");
          const rollouts = follow(false);
          expect((await rollouts.next()).value.reasons).to.have.length(1);
          const [task] = c.running("migrate");
          c.run((tx) => tx.put("task", { ...task, status: { ...task.status, state: TaskState.TASK_FAILED } }));
          c.settle(1_000);
          const { phase, reasons } = (await rollouts.next()).value;
          expect(phase).to.equal(RolloutPhase.ROLLOUT_WORKING);
          expect(reasons[0].error).to.equal(`waits for ${awaited} to complete`);
          expect(reasons[1].error).to.include("migration migrate has failed");
          await rollouts.return(undefined);
        });

      it("does not arrive if no version has run", async () => {
        const { rollout } = setup("bad");
        expect(await rollout(true)).to.deep.equal(await rollout(false));
      });

      it("waits for a migration that runs, until it fails", async () => {
        const { c, follow } = setup("1", "slow");
        const rollouts = follow(true);
        expect((await rollouts.next()).value).to.include({ phase: RolloutPhase.ROLLOUT_WORKING, isWaiting: true });
        const [task] = c.running("migrate");
        c.run((tx) => tx.put("task", { ...task, status: { ...task.status, state: TaskState.TASK_FAILED } }));
        c.settle(1_000);
        expect((await rollouts.next()).value.phase).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
        await rollouts.return(undefined);
      });
    });

  it("ends when the client disconnects", async () => {
    const cluster = createFakeCluster(2, 2);
    cluster.commit((tx) => setSpec(tx, "web", makeSpec("web", 2)));
    const client = new AbortController();
    const rollouts = followService(cluster.state, { id: "web" }, client, () => cluster.now);
    await rollouts.next();
    const waiting = rollouts.next();
    client.abort();
    expect((await waiting).done).to.equal(true);
  });
});
