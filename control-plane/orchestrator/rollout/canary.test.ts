import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import * as ops from "#control-plane/operations/index.ts";
import { promoteService } from "#control-plane/operations/services/traffic.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { DeployStackRequest } from "#proto/gen/control.ts";
import { NetworkSpec, NodeAvailability, SharedFileSpec, UpdateOrder } from "#proto/gen/types.ts";
import { shareOfTask } from "#proto/model/canary.ts";
import { updateState } from "#proto/model/service.ts";

const canary = { sharePercent: 10, forMs: 30_000, maxErrorsPercent: 1, promote: "auto" };
let c: ReturnType<typeof operatedCluster>;
const release = (version, { task, ...more } = {}) => ({
  replicas: 2,
  canary,
  task: { ...task, container: { env: { version }, ...task?.container } },
  ...more,
});
/** Such as "1:a 2:a 3:b/10", with the slot, the version and the share of a canary. */
const settled = (ms) => {
  c.settle(ms);
  const textOf = (task) =>
    [`${task.slot}:${task.spec.container.env.version}`, shareOfTask(c.service("web"), task) ?? []].flat().join("/");
  return c.running("web").map(textOf).sort().join(" ");
};
const deployed = (...args) => {
  c.update("web", release(...args));
  return settled();
};
const createNetwork = (name, ingress) => {
  const spec = NetworkSpec.fromPartial({ annotations: { name }, driver: "overlay", ingress });
  c.run((tx) => ops.createNetwork(tx, c.ctx, { spec }));
};
const WITH_SECRET = { task: { container: { secrets: [{ name: "key", target: "key" }] } } };
const createSecret = () => {
  const spec = SharedFileSpec.fromPartial({ annotations: { name: "key" }, secret: true, data: Buffer.from("1") });
  c.run((tx) => ops.createFile(tx, c.ctx, { spec }));
};
const promote = (service = c.service("web")) => c.run((tx) => promoteService(tx, c.ctx, service));

describe("an update with a canary", () => {
  beforeEach(() => {
    c = operatedCluster(3);
    c.create("web", release("a"));
    expect(settled()).to.equal("1:a 2:a");
  });

  it("leaves the replicas alone until its promotion, and keeps its task until their end", () => {
    expect(() => promote()).to.throw("web has no canary now");
    expect(deployed("b")).to.equal("1:a 2:a 3:b/10");
    promote();
    promote();
    expect(settled(0)).to.equal("1:b 2:a 3:b");
    expect([settled(), updateState(c.service("web"))]).to.deep.equal(["1:b 2:b", "completed"]);
  });

  it("is rolled back by a user or by a crash, without replacing a replica", () => {
    const before = c.running("web").map(({ id }) => id);
    deployed("b");
    c.rollBack("web");
    expect([settled(), deployed("bad")]).to.deep.equal(["1:a 2:a", "1:a 2:a"]);
    expect(c.service("web").updateStatus.message).to.include("the canary web.3 has failed");
    expect(c.running("web").map(({ id }) => id)).to.have.members(before);
  });

  it("is replaced by the next release, which a late promotion does not reach", () => {
    deployed("b");
    const seen = c.service("web");
    c.update("web", release("c"));
    expect(
      shareOfTask(
        c.service("web"),
        c.running("web").find(({ isCanary }) => isCanary),
      ),
    ).to.equal(0);
    expect(settled()).to.equal("1:a 2:a 4:c/10");
    expect(() => promote(seen)).to.throw("at the same time");
    expect(deployed("a")).to.equal("1:a 2:a");
  });

  it("scales the former version, and follows a new share", () => {
    expect(deployed("b", { replicas: 3 })).to.equal("1:a 2:a 3:a 4:b/10");
    expect(deployed("b", { replicas: 4, canary: { ...canary, sharePercent: 50 } })).to.equal(
      "1:a 2:a 3:a 4:b/50 5:b/50 6:a",
    );
    expect(deployed("b", { replicas: 0 })).to.equal("");
  });

  it("keeps both versions through a drain", () => {
    deployed("b");
    for (const id of ["n1", "n3"])
      c.changeNode(id, (node) => ({ ...node, spec: { ...node.spec, availability: NodeAvailability.DRAIN } }));
    expect(settled()).to.equal("1:a 2:a 3:b/10");
  });

  it("gives its room to the replicas with start-first", () => {
    deployed("b", {
      update: { parallelism: 1, order: UpdateOrder.START_FIRST },
      task: { placement: { maxReplicasPerNode: 1 } },
    });
    promote();
    expect(settled()).to.equal("1:b 2:b");
  });

  it("goes on without it when the setting is removed", () => {
    deployed("b");
    expect(deployed("b", { canary: undefined })).to.equal("1:b 2:b");
  });

  it("is refused if it moves a route to another port of the tasks", () => {
    const to = (port) => ({ routes: [{ host: "a.test", scheme: "http", port }] });
    createNetwork("ingress", true);
    deployed("a", { ...to(80), canary: undefined });
    expect(() => deployed("b", to(81))).to.throw("from port 80 to 81");
    deployed("b", to(80));
    expect(() => deployed("b", to(81))).to.throw("from port 80 to 81");
  });

  it("is refused if the two versions would be on different networks", () => {
    createNetwork("back");
    createNetwork("ingress", true);
    for (const change of [{ task: { networks: [{ target: "back" }] } }, { ports: [{ published: 80, target: 80 }] }])
      expect(() => deployed("b", change)).to.throw("Make this one update without a canary");
  });

  it("adds replicas of the version that runs, also after a paused update", () => {
    deployed("bad", { canary: undefined });
    deployed("c");
    expect(deployed("c", { replicas: 3 })).to.equal("2:a 3:c/10 4:a");
  });

  it("goes on with new tasks after a rotation, and so do the replicas", () => {
    createSecret();
    deployed("a", { ...WITH_SECRET, canary: undefined });
    c.update("web", release("b", WITH_SECRET));
    settled();
    const { file } = c.rotate("key", "2");
    expect(settled()).to.match(/^1:a 2:a \d:b\/10$/);
    expect(c.running("web").map(({ spec }) => spec.container.secrets[0].id)).to.eql([file.id, file.id, file.id]);
  });

  it("has a deadline that begins after the observation", () => {
    c.update("web", release("b", { update: { deadlineMs: 10_000 } }));
    expect([settled(40_000), settled(10_000)]).to.deep.equal(["1:a 2:a 3:b/10", "1:a 2:a"]);
  });

  for (const [when, ms] of [
    ["after the update", undefined],
    ["just after the promotion", 0],
  ])
    it(`does not hold back the rotation of a secret ${when}`, () => {
      createSecret();
      deployed("b", WITH_SECRET);
      promote();
      settled(ms);
      c.rotate("key", "2");
      expect([settled(), updateState(c.service("web"))]).to.deep.equal(["1:b 2:b", "completed"]);
    });
});

describe("the replicas of an autoscaled service", () => {
  const autoscale = { min: 2, max: 5, cpuPercent: 50 };
  const deploy = (version, more) => {
    const services = [c.specOf("web", release(version, { canary: undefined, autoscale, replicas: 1, ...more }))];
    c.run((tx) => finish(ops.deployStack(tx, c.ctx, DeployStackRequest.fromPartial({ name: "shop", services }))));
    c.settle();
    return c.service("web").spec.replicas;
  };
  const scale = (replicas) => c.update("web", { ...c.service("web").spec, replicas }).spec.replicas;
  beforeEach(() => {
    c = operatedCluster(3);
  });

  it("stay as they are in a deployment and a rollback, within the limits", () => {
    expect([deploy("a"), scale(4), deploy("b"), scale(5), c.rollBack("web").spec.replicas]).to.deep.equal([
      2, 4, 4, 5, 5,
    ]);
    expect(deploy("b", { autoscale: { ...autoscale, max: 3 } })).to.equal(3);
  });

  it("can be set to 0, but to no other number outside of the limits", () => {
    deploy("a");
    expect(() => scale(6)).to.throw("autoscaled from 2 to 5");
    expect([scale(0), deploy("a")]).to.deep.equal([0, 2]);
  });
});
