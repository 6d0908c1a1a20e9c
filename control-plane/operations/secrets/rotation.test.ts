import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import * as ops from "#control-plane/operations/index.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import {
  FailureAction,
  NodeAvailability,
  RestartCondition,
  ServiceMode,
  SharedFileSpec,
  TaskState,
  UpdateState,
} from "#proto/gen/types.ts";
import { shownStatusOf } from "#proto/model/service.ts";
import { deleteRetiredFiles } from "./files.ts";
import { secretWarnings } from "./secret-warnings.ts";

describe("a secret that was rotated or removed", () => {
  let c: ReturnType<typeof operatedCluster>;
  const file = (value, name = "key", labels = {}) =>
    SharedFileSpec.fromPartial({ annotations: { name, labels }, secret: true, data: Buffer.from(value) });
  const update = { failureAction: FailureAction.FAILURE_ROLLBACK, parallelism: 1, monitorMs: 5_000 };
  const release = (version, names = ["key"], more = {}) => ({
    task: { container: { env: { version }, secrets: names.map((name) => ({ name, target: name, mode: 0o400 })) } },
    ...more,
  });
  const secretOf = ({ spec }) => spec.container.secrets.map(({ id }) => c.state.get("file", id).spec.data).join();
  const seen = (name = "web") =>
    c
      .running(name)
      .map((task) => `${task.spec.container.env.version} ${secretOf(task)}`)
      .sort();
  const crash = (task) =>
    c.run((tx) => tx.put("task", { ...task, status: { ...task.status, state: TaskState.TASK_FAILED } }));
  const state = () => shownStatusOf(c.service("web")).state;

  beforeEach(() => {
    c = operatedCluster(2);
    c.run((tx) => ops.createFile(tx, c.ctx, { spec: file("one") }));
  });

  it("does not return with a rollback, and the next rotation reaches the service", () => {
    c.create("web", release("1"));
    c.settle();
    c.update("web", release("2"));
    c.rotate("key", "two");
    c.settle();
    c.rollBack("web");
    c.settle();
    expect(seen()).to.deep.equal(["1 two"]);
    expect(c.rotate("key", "three").services).to.deep.equal(["web"]);
    c.settle();
    expect(seen()).to.deep.equal(["1 three"]);
  });

  it("leaves the former release as the goal of a rollback", () => {
    c.create("web", release("1"));
    c.settle();
    c.update("web", release("2"));
    c.settle();
    c.rotate("key", "two");
    c.settle();
    c.rollBack("web");
    c.settle();
    expect(seen()).to.deep.equal(["1 two"]);
  });

  it("does not make a release unproven: a bad one after it returns to the one that ran", () => {
    c.create("web", release("1", ["key"], { update }));
    c.settle();
    c.update("web", release("2", ["key"], { update }));
    c.settle();
    c.rotate("key", "two");
    c.update("web", release("bad", ["key"], { update }));
    c.settle();
    expect([seen(), state()]).to.deep.equal([["2 two"], UpdateState.UPDATE_ROLLBACK_COMPLETED]);
  });

  it("pauses if its tasks fail, keeps the value for the old ones, and goes on when it is repeated", () => {
    c.create("web", release("1", ["key"], { update, replicas: 2 }));
    c.settle();
    c.update("web", release("2", ["key"], { update, replicas: 2 }));
    c.settle();
    c.rotate("key", "two");
    c.settle();
    c.cluster.fate = (task) => (secretOf(task) === "three" ? "fail" : "run");
    c.rotate("key", "three");
    c.settle();
    c.run(deleteRetiredFiles);
    expect([seen(), state()]).to.deep.equal([["2 two"], UpdateState.UPDATE_PAUSED]);
    c.cluster.fate = () => "run";
    expect(c.rotate("key", "three").services).to.deep.equal(["web"]);
    c.settle();
    expect([seen(), state()]).to.deep.equal([["2 three", "2 three"], UpdateState.UPDATE_COMPLETED]);
  });

  it("reaches no migration while its database can't get it", () => {
    const migration = (version) => ({
      task: { ...release(version).task, restart: { condition: RestartCondition.RESTART_NONE } },
      dependsOn: [{ service: "db" }],
    });
    const availability = (value) => {
      for (const id of ["n1", "n2"])
        c.changeNode(id, (node) => ({ ...node, spec: { ...node.spec, availability: value } }));
      c.settle();
    };
    c.cluster.fate = ({ serviceName }) => (serviceName === "migrate" ? "complete" : "run");
    c.create("db", release("1"));
    c.create("migrate", migration("1"));
    c.settle();
    availability(NodeAvailability.PAUSE);
    c.rotate("key", "two");
    c.update("migrate", migration("2"));
    c.settle();
    expect([seen("db"), c.tasks("migrate").length, c.service("migrate").waitsFor]).to.eql([["1 one"], 1, "db to run"]);
    availability(NodeAvailability.ACTIVE);
    expect([seen("db"), c.tasks("migrate").map(secretOf).at(-1)]).to.eql([["1 two"], "two"]);
  });

  it("reaches the replicas beside a paused update, which stays paused", () => {
    c.create("web", release("1", ["key"], { replicas: 2 }));
    c.settle();
    c.update("web", release("bad", ["key"], { replicas: 2 }));
    c.settle();
    c.rotate("key", "two");
    c.settle();
    expect([seen(), state(), c.live("web").map(secretOf)]).to.eql([
      ["1 two"],
      UpdateState.UPDATE_PAUSED,
      ["two", "two"],
    ]);
    expect(c.service("web").rotation.status.state).to.equal(UpdateState.UPDATE_COMPLETED);
  });

  it("reaches no task that was still pulling its image, although the update waits", () => {
    const dependsOn = [{ service: "migrate", completed: true }];
    c.cluster.fate = ({ serviceName }) => (serviceName === "migrate" ? "complete" : "run");
    c.create("migrate", release("1", ["key"], { serviceMode: ServiceMode.REPLICATED_JOB }));
    c.settle();
    c.create("web", release("1", ["key"], { dependsOn }));
    c.cluster.control();
    while (c.live("web")[0].status.state < TaskState.TASK_PREPARING) c.cluster.agentStep();
    c.cluster.fate = () => "run";
    c.rotate("key", "two");
    c.settle();
    expect(seen()).to.deep.equal(["1 two"]);
  });

  it("prevents a rollback, until a secret of its name exists again", () => {
    c.create("web", release("1"));
    c.settle();
    c.update("web", release("2", []));
    c.settle();
    c.run((tx) => ops.removeFile(tx, { kind: "secret", ref: "key" }));
    expect(() => c.rollBack("web")).to.throw("secret key of the previous spec was removed");
    c.run((tx) => ops.createFile(tx, c.ctx, { spec: file("new") }));
    c.rollBack("web");
    c.settle();
    expect(seen()).to.deep.equal(["1 new"]);
  });

  it("prevents an automatic rollback, and makes restarted and new replicas wait", () => {
    c.create("web", release("1", ["key"], { update, replicas: 2 }));
    c.settle();
    c.update("web", release("bad", [], { update, replicas: 2 }));
    expect(c.run((tx) => ops.removeFile(tx, { kind: "secret", ref: "key" })).join()).to.include("update of web");
    c.settle();
    expect(c.service("web").updateStatus.message).to.include("no rollback: secret key was removed");
    crash(c.running("web")[0]);
    c.settle();
    c.update("web", { ...c.service("web").spec, replicas: 3 });
    c.settle();
    const waiting = c.live("web").filter(({ status }) => status.error.includes("secret key was removed"));
    expect(waiting.map(({ nodeId }) => nodeId)).to.deep.equal(["", ""]);
    c.run((tx) => ops.createFile(tx, c.ctx, { spec: file("new") }));
    c.settle();
    expect(seen()).to.deep.equal(["1 new", "1 new"]);
  });

  describe("of a stack", () => {
    const deploy = (value, version = "1") =>
      c.run((tx) => {
        const stack = {
          name: "s",
          networks: [],
          services: [c.specOf("web", release(version, ["s_key"]))],
          prune: false,
        };
        finish(ops.deployStack(tx, c.ctx, { ...stack, files: [file(value, "s_key")] }));
        return secretWarnings(tx, file(value, "s_key")).join();
      });

    it("does not return with a deployment of an outdated file", () => {
      deploy("one");
      c.rotate("s_key", "two");
      expect(deploy("two")).to.equal("");
      c.rotate("s_key", "three");
      for (const value of ["one", "two"]) expect(deploy(value, "2")).to.include("keeps its rotated value");
      c.settle();
      expect(seen()).to.deep.equal(["2 three"]);
      const { id, meta, spec } = c.state.fileByName("secret", "s_key");
      const again = { ref: id, version: meta.version, spec: { ...spec, data: Buffer.from("one") } };
      expect(() => c.run((tx) => ops.updateFile(tx, c.ctx, again))).to.throw("this is a former value");
      expect(ops.withoutData(c.state.get("file", id)).rotatedDigests).to.deep.equal([]);
      c.rotate("s_key", "one");
      expect(deploy("one", "2")).to.equal("");
    });

    it("can be deployed again after a rotation has brought it back", () => {
      deploy("one");
      for (const value of ["two", "one"]) c.rotate("s_key", value);
      deploy("wrong");
      c.settle();
      expect(deploy("one")).to.equal("");
      c.settle();
      expect(seen()).to.deep.equal(["1 one"]);
      expect(deploy("two")).to.include("keeps its rotated value");
    });

    it("takes the stack to no earlier release when its deployment is undone", () => {
      for (const [value, version] of [
        ["one", "1"],
        ["one", "2"],
        ["two", "2"],
      ]) {
        deploy(value, version);
        c.settle();
      }
      const { id, specVersion } = c.service("web");
      const { warnings } = c.run((tx) =>
        finish(ops.rollBackStack(tx, c.ctx, { networks: [], services: { [id]: specVersion } })),
      );
      c.settle();
      expect(warnings.join()).to.include("keeps the present value of secret s_key");
      expect(seen()).to.deep.equal(["2 two"]);
    });

    it("reaches no task outside of the file that has waited for a node or for its restart", () => {
      deploy("one");
      const { task } = release("1", ["s_key"]);
      c.create("late", { task: { ...task, placement: { constraints: ["node.labels.a==b"] } } });
      c.create("other", { task: { ...task, restart: { delayMs: 30_000 } } });
      c.settle();
      crash(c.running("other")[0]);
      c.settle(1_000);
      deploy("two");
      c.settle(10_000);
      c.changeNode("n1", (node) => ({
        ...node,
        spec: { ...node.spec, annotations: { name: "", labels: { a: "b" } } },
      }));
      c.settle();
      expect([...seen("late"), ...seen("other")]).to.deep.equal(["1 two", "1 two"]);
      deploy("three");
      c.settle();
      deploy("three", "2");
      c.settle();
      deploy("three", "3");
      c.settle();
      c.run(deleteRetiredFiles);
      const { id, meta, spec } = c.service("other");
      c.run((tx) =>
        ops.updateService(tx, c.ctx, { id, version: meta.version, spec: { ...spec, replicas: 2 }, rollback: false }),
      );
      c.settle();
      expect(seen("other")).to.deep.equal(["1 three", "1 two"]);
    });

    it("is named for services outside of the file, whose next tasks get the new version", () => {
      deploy("one");
      c.create("other", release("1", ["s_key"]));
      c.settle();
      expect(deploy("two")).to.include("service other is not in the file");
      c.settle();
      crash(c.running("other")[0]);
      c.settle();
      expect(seen("other")).to.deep.equal(["1 two"]);
    });
  });
});
