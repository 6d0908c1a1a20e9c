import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { DeployStackRequest, RestoreReleaseRequest } from "#proto/gen/control.ts";
import { RestartCondition, ServiceMode, UpdateState } from "#proto/gen/types.ts";
import { stackHandlers } from "./handlers/stacks.ts";

let c: ReturnType<typeof operatedCluster>;
let api: ReturnType<typeof stackHandlers>;
const CALL = { account: "ci" };
const ON_FAILURE = { condition: RestartCondition.RESTART_ON_FAILURE, delayMs: 20_000 };

const service = (name, version, { restart, ...more } = {}) =>
  c.specOf(name, {
    ...more,
    task: { restart, container: { env: { version }, secrets: [{ name: "key", target: "key" }] } },
  });
const deploy = async (...services) => {
  const files = [{ annotations: { name: "key" }, data: Buffer.from("one"), secret: true }];
  await api.deployStack(DeployStackRequest.fromPartial({ name: "s", services, files }), CALL);
  c.settle();
};
const rollBack = (more = {}) => {
  api.restoreRelease(RestoreReleaseRequest.fromPartial({ name: "s", ...more }), CALL);
  c.settle();
};
const rotate = (value) => {
  c.rotate("key", value);
  c.settle();
};
const valueIn = ({ spec }) => String(c.state.get("file", spec.container.secrets[0].id).spec.data);
const seen = () => c.running("web").map((task) => `${task.spec.container.env.version}/${valueIn(task)}`);

const setUp = () => {
  c = operatedCluster(3);
  c.cluster.fate = ({ spec, serviceName }) => {
    const { version } = spec.container.env;
    if (version === "bad") return "fail";
    return version === "exits" || serviceName === "migrate" ? "complete" : "run";
  };
  const writeInSteps = (_, operation) => c.run((tx) => finish(operation(tx, c.ctx)));
  const access = { state: c.state, read: (from) => from(c.state), writeInSteps };
  api = stackHandlers(access, {}, { now: () => c.ctx.now }, async () => new Map());
};

for (const [policy, restart] of Object.entries({ "no policy": undefined, "on-failure": ON_FAILURE }))
  describe(`a server with ${policy} that has exited with 0`, () => {
    beforeEach(setUp);
    const release = async (...versions) => {
      for (const version of versions) await deploy(service("web", version, { restart }));
    };

    it("is rotated after its repair", async () => {
      await release("exits", "2");
      rotate("two");
      expect(seen()).to.eql(["2/two"]);
    });

    for (const third of ["3", "bad"])
      for (const [how, undo] of Object.entries({ stack: () => rollBack(), service: () => c.rollBack("web") }))
        it(`returns from version ${third} to its repair with a ${how} rollback`, async () => {
          await release("exits", "2", third);
          undo();
          c.settle();
          expect(seen()).to.eql(["2/one"]);
        });

    it("returns to the version before that", async () => {
      await release("1", "exits", "bad");
      rollBack({ number: 1 });
      expect(seen()).to.eql(["1/one"]);
    });

    it("with a wrong secret loses one replica, and comes back with the right one", async () => {
      c.cluster.fate = (task) => (valueIn(task) === "wrong" ? "complete" : "run");
      await deploy(service("web", "1", { restart, replicas: 3 }));
      rotate("wrong");
      expect([seen(), c.service("web").rotation.status.state]).to.eql([["1/one", "1/one"], UpdateState.UPDATE_PAUSED]);
      rotate("two");
      expect(seen()).to.eql(["1/two", "1/two", "1/two"]);
    });

    it("with a wrong secret comes back if it has only one replica", async () => {
      c.cluster.fate = (task) => (valueIn(task) === "wrong" ? "complete" : "run");
      await release("1");
      rotate("wrong");
      expect(c.service("web").rotation.status.state).to.equal(UpdateState.UPDATE_PAUSED);
      rotate("two");
      expect(seen()).to.eql(["1/two"]);
    });

    it("in one of its replicas is rotated", async () => {
      c.cluster.fate = (task) =>
        task.slot === 1 && task.attempts === 0 && valueIn(task) === "one" ? "complete" : "run";
      await deploy(service("web", "1", { restart, replicas: 3 }));
      rotate("two");
      expect(seen()).to.eql(["1/two", "1/two", "1/two"]);
    });
  });

describe("a service without a restart policy", () => {
  beforeEach(setUp);
  const endFirstTask = (first, later) => {
    let id: string | undefined;
    c.cluster.fate = (task) => {
      id ??= task.id;
      return id === task.id ? first : later;
    };
  };

  it("has completed if it succeeds after a failure", async () => {
    endFirstTask("fail", "complete");
    await deploy(service("seed", "1"));
    expect([c.live("seed").length, c.tasks("seed").length]).to.eql([0, 2]);
  });

  it("stays a server after it was scaled to 0", async () => {
    for (const replicas of [1, 0]) await deploy(service("web", "1", { replicas }));
    endFirstTask("complete", "run");
    await deploy(service("web", "1"));
    expect(seen()).to.eql(["1/one"]);
  });
});

for (const [kind, serviceMode] of Object.entries({ service: ServiceMode.REPLICATED, job: ServiceMode.REPLICATED_JOB }))
  describe(`a failed migration that is a ${kind}`, () => {
    const release = (web, migration) =>
      deploy(
        service("web", web, { dependsOn: [{ service: "migrate", completed: true }] }),
        service("migrate", migration, { serviceMode, restart: { condition: RestartCondition.RESTART_NONE } }),
      );
    beforeEach(async () => {
      setUp();
      await release("1", "1");
      await release("2", "bad");
    });

    it("is not passed by a rollback of the images, and runs again with its deployment", async () => {
      rollBack({ imagesOnly: true });
      expect(seen()).to.eql(["1/one"]);
      await release("2", "bad");
      expect([seen(), c.service("web").waitsFor]).to.eql([["1/one"], "migrate, which has failed"]);
    });

    it("holds the next release back after a rollback to its own", async () => {
      rollBack();
      rollBack({ number: 2 });
      await release("3", "bad");
      expect(c.service("web").waitsFor).to.equal("migrate, which has failed");
    });
  });
