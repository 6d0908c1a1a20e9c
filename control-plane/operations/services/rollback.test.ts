import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import * as ops from "#control-plane/operations/index.ts";
import { rolloutOf } from "#control-plane/orchestrator/rollout/progress.ts";
import { createFakeCluster, type FakeCluster } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { RolloutPhase } from "#proto/gen/control.ts";
import { Policy } from "#proto/gen/policy.ts";
import {
  type DeepPartial,
  FailureAction,
  Network,
  NodeImage,
  type Service,
  ServiceSpec,
  UpdateState,
} from "#proto/gen/types.ts";
import { isLive } from "#proto/model/task.ts";

const spec = (version: string, more: DeepPartial<ServiceSpec> = {}): ServiceSpec =>
  ServiceSpec.fromPartial({
    annotations: { name: "web" },
    replicas: 3,
    task: { container: { image: "localhost/web:1", env: { version } } },
    ...more,
  });
const web = (cluster: FakeCluster): Service => cluster.state.serviceByName("web")!;

/** A cluster of two nodes that runs version "good" of the service. Tasks of version "bad" fail. */
const started = (more: DeepPartial<ServiceSpec> = {}): FakeCluster => {
  const cluster = createFakeCluster(1, 2);
  cluster.fate = (task) => (task.spec?.container?.env.version?.startsWith("bad") ? "fail" : "run");
  cluster.commit((tx) => {
    const bridge = { annotations: { name: "bridge" }, driver: "bridge" };
    tx.put("network", Network.fromPartial({ id: "bridge", predefined: true, spec: bridge }));
    ops.createService(tx, cluster.ctx, { spec: spec("good", more) });
  });
  cluster.settle(60_000);
  return cluster;
};

/** Updates the service as a user does. Rolls it back if no spec is given. */
const change = (cluster: FakeCluster, wanted?: ServiceSpec): void =>
  cluster.commit((tx) => {
    const { id, meta } = web(cluster);
    ops.updateService(tx, cluster.ctx, { id, version: meta!.version, spec: wanted, rollback: wanted === undefined });
  });
const deploy = (cluster: FakeCluster, wanted: ServiceSpec): string => {
  let action = "";
  cluster.commit((tx) => {
    const stack = { name: "s", networks: [], services: [wanted], prune: false };
    action = finish(ops.deployStack(tx, cluster.ctx, stack))[0]!.action;
  });
  return action;
};

const versions = (cluster: FakeCluster): (string | undefined)[] =>
  cluster
    .tasks(web(cluster).id)
    .filter(isLive)
    .map((task) => task.spec?.container?.env.version)
    .sort();
const updateState = (cluster: FakeCluster): UpdateState | undefined => web(cluster).updateStatus?.state;
const phase = (cluster: FakeCluster): RolloutPhase =>
  rolloutOf({ tx: cluster.state, service: web(cluster) }, cluster.tasks(web(cluster).id), cluster.now).phase;

const ROLLBACK = { update: { failureAction: FailureAction.FAILURE_ROLLBACK, parallelism: 1 } };

const enforcePolicies = (cluster: FakeCluster): void =>
  cluster.commit((tx) => {
    for (const node of [...tx.all("node")]) {
      const capabilities = { ...node.description!.capabilities, policy: "" };
      tx.put("node", { ...node, description: { ...node.description!, capabilities } });
    }
  });

describe("an automatic rollback to a version without a policy", () => {
  for (const [oldFate, state] of [
    ["run", UpdateState.UPDATE_ROLLBACK_COMPLETED],
    ["fail", UpdateState.UPDATE_ROLLBACK_PAUSED],
  ] as const)
    it(`keeps the policy, and says so, if the former tasks ${oldFate}`, () => {
      const more = { update: { parallelism: 1, monitorMs: 5_000, failureAction: FailureAction.FAILURE_ROLLBACK } };
      const cluster = started(more);
      enforcePolicies(cluster);
      cluster.fate = (task) => (task.spec?.container?.env.version === "bad" ? "fail" : oldFate);
      const bad = spec("bad", more);
      change(cluster, { ...bad, task: { ...bad.task!, policy: Policy.fromPartial({ allowFrom: {} }) } });
      cluster.settle(60_000);
      expect(web(cluster).updateStatus?.state).to.equal(state);
      expect(web(cluster).updateStatus?.message).to.contain("tasks failed; the rollback keeps allow_from of web");
      const { policy, container } = web(cluster).spec!.task!;
      expect(policy?.allowFrom).to.eql({ rules: [] });
      expect(container!.env.version).not.to.equal("bad");
    });
});

describe("rollback", () => {
  for (const form of ["field", "label"]) {
    const allowing = (version: string, peer: string): ServiceSpec => {
      const result = spec(version);
      if (form === "label") result.annotations!.labels["org.tswarm.policy.allow-from"] = peer;
      else result.task!.policy = Policy.fromPartial({ allowFrom: { rules: [{ peer }] } });
      return result;
    };

    it(`keeps a policy (${form}) that was changed by itself during the update, but none that came with new tasks`, () => {
      const cluster = started();
      enforcePolicies(cluster);
      const afterRollback = (...specs: ServiceSpec[]): ServiceSpec => {
        for (const each of [...specs, undefined]) {
          change(cluster, each);
          cluster.settle(60_000);
        }
        expect(versions(cluster)).to.deep.equal(["good", "good", "good"]);
        return web(cluster).spec!;
      };
      const kept = afterRollback(allowing("good", "revoked"), allowing("bad", "revoked"), allowing("bad", "api"));
      expect(kept.task!.policy!.allowFrom!.rules).to.deep.equal([{ peer: "api", ports: [] }]);
      expect(kept.annotations).to.deep.equal(allowing("good", "api").annotations);
      expect(afterRollback(allowing("bad", "second"), allowing("bad2", "third"))).to.deep.equal(kept);
    });
  }

  it("restores the last version that worked, not the previous attempt", () => {
    const cluster = started();
    change(cluster, spec("bad"));
    cluster.settle(60_000);
    expect(updateState(cluster)).to.equal(UpdateState.UPDATE_PAUSED);
    change(cluster, web(cluster).spec);
    expect(updateState(cluster), "continued").to.equal(UpdateState.UPDATE_UPDATING);
    cluster.settle(60_000);
    change(cluster, spec("bad again"));
    change(cluster, spec("bad at once"));
    cluster.settle(60_000);
    expect(updateState(cluster)).to.equal(UpdateState.UPDATE_PAUSED);
    change(cluster);
    cluster.settle(60_000);
    expect(versions(cluster)).to.deep.equal(["good", "good", "good"]);
    expect(phase(cluster)).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
  });

  it("keeps the number of replicas that was set during the update", () => {
    for (const more of [{}, ROLLBACK]) {
      const cluster = started(more);
      change(cluster, spec("bad", more));
      cluster.control();
      change(cluster, spec("bad", { ...more, replicas: 5 }));
      cluster.settle(60_000);
      if (more !== ROLLBACK) change(cluster);
      cluster.settle(60_000);
      expect(versions(cluster)).to.deep.equal(Array(5).fill("good"));
    }
  });

  it("is refused the second time", () => {
    const cluster = started();
    expect(() => change(cluster), "new").to.throw("there is no previous spec: the service was never updated. ");
    change(cluster, spec("bad"));
    cluster.settle(60_000);
    change(cluster);
    expect(() => change(cluster), "under way").to.throw(
      "there is no previous spec: the service was already rolled back. ",
    );
    cluster.settle(60_000);
    expect(() => change(cluster), "completed").to.throw(
      "there is no previous spec: the service was already rolled back. ",
    );
  });

  it("stops no task if no node has the previous image any more", () => {
    const cluster = started();
    const image = NodeImage.fromPartial({ digest: "sha256:new", names: ["localhost/web:2"] });
    const setImages = (images: (typeof image)[]) =>
      cluster.commit((tx) => {
        for (const node of [...tx.all("node")])
          tx.put("node", { ...node, description: { ...node.description!, images } });
      });
    const old = cluster.state.get("node", "n1")!.description!.images;
    setImages([...old, image]);
    change(cluster, spec("", { task: { container: { image: "localhost/web:2", env: { version: "new" } } } }));
    cluster.settle(60_000);
    setImages([image]);
    change(cluster);
    cluster.settle(60_000);
    expect(versions(cluster)).to.deep.equal(["new", "new", "new"]);
    expect(web(cluster).updateStatus).to.include({
      state: UpdateState.UPDATE_ROLLBACK_PAUSED,
      message: "no suitable node has the image localhost/web:1",
    });
    setImages([...old, image]);
    change(cluster, web(cluster).spec);
    cluster.settle(60_000);
    expect(versions(cluster)).to.deep.equal(["good", "good", "good"]);
  });
});

describe("paused update", () => {
  it("resumes if the same spec is deployed again, but not if the service is scaled", () => {
    const cluster = started({ annotations: { name: "web", labels: { "com.docker.stack.namespace": "s" } } });
    expect(deploy(cluster, spec("bad"))).to.equal("update");
    cluster.settle(60_000);
    change(cluster, { ...web(cluster).spec!, replicas: 4 });
    expect(updateState(cluster)).to.equal(UpdateState.UPDATE_PAUSED);
    cluster.fate = () => "run";
    expect(deploy(cluster, spec("bad", { replicas: 4 }))).to.equal("resume");
    cluster.settle(60_000);
    expect(versions(cluster)).to.deep.equal(Array(4).fill("bad"));
    expect(deploy(cluster, spec("bad", { replicas: 4 }))).to.equal("unchanged");
  });
});

describe("automatic rollback", () => {
  it("is still reported as a failure after the service was scaled", () => {
    const cluster = started(ROLLBACK);
    change(cluster, spec("bad", ROLLBACK));
    while (updateState(cluster) !== UpdateState.UPDATE_ROLLBACK_STARTED) {
      cluster.control();
      cluster.agentStep();
    }
    change(cluster, { ...web(cluster).spec!, replicas: 4 });
    cluster.settle(60_000);
    expect(phase(cluster)).to.equal(RolloutPhase.ROLLOUT_ROLLED_BACK);
    change(cluster, { ...web(cluster).spec!, replicas: 5 });
    cluster.settle(60_000);
    expect(phase(cluster), "scaled later").to.equal(RolloutPhase.ROLLOUT_ARRIVED);
  });

  it("is no longer reported as a failure after the previous version was deployed", () => {
    const cluster = started({
      ...ROLLBACK,
      annotations: { name: "web", labels: { "com.docker.stack.namespace": "s" } },
    });
    deploy(cluster, spec("bad", ROLLBACK));
    cluster.settle(60_000);
    expect(phase(cluster)).to.equal(RolloutPhase.ROLLOUT_ROLLED_BACK);
    expect(deploy(cluster, spec("good", ROLLBACK))).to.equal("unchanged");
    expect(phase(cluster)).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
  });
});
