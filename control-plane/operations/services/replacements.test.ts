import { expect } from "chai";
import * as ops from "#control-plane/operations/index.ts";
import { checkEvictions } from "#control-plane/operations/nodes/evictions.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { giveUpVolumes } from "#control-plane/operations/volumes/lost-data.ts";
import { volumeWarnings } from "#control-plane/operations/volumes/volume-warnings.ts";
import { eventsOf } from "#control-plane/store/events/events-of.ts";
import {
  FailureAction,
  NodeAvailability,
  RestartCondition,
  ServiceMode,
  TaskState,
  UpdateOrder,
  UpdateState,
} from "#proto/gen/types.ts";
import { updateWarnings } from "./replacement-warnings.ts";

const mount = (source, readOnly = false) => ({ type: "volume", source, target: `/${source}`, readOnly });
const on = (node) => ({ constraints: node ? [`node.hostname==${node}`] : [] });
const using = (mounts, node = "", more = {}) => ({ task: { container: { mounts }, placement: on(node) }, ...more });
const cpus = (count, node = "") => ({ reservations: { nanoCpus: count * 1e9 }, placement: on(node) });
const version = (text) => ({ container: { env: { version: text } } });

let c: ReturnType<typeof operatedCluster>;
const report = (id, volumes) =>
  c.changeNode(id, (node) => ({ ...node, description: { ...node.description, volumes } }));
const setAvailability = (id, availability) =>
  c.changeNode(id, (node) => ({ ...node, spec: { ...node.spec, availability } }));
const nodesOf = (name) =>
  c
    .running(name)
    .map(({ nodeId }) => nodeId)
    .sort();
const ids = (name) =>
  c
    .running(name)
    .map(({ id }) => id)
    .sort();
const status = (name) => c.service(name).updateStatus;

describe("the check before a task is replaced", () => {
  beforeEach(() => {
    c = operatedCluster(3);
  });

  for (const isReported of [true, false])
    it(`keeps a database that a new constraint would take from its ${isReported ? "" : "un"}reported volume`, () => {
      c.create("db", using([mount("data")], "n2"));
      c.settle();
      if (isReported) report("n2", ["data"]);
      const before = ids("db");
      const [warning] = updateWarnings(c.state, c.update("db", using([mount("data")], "n3")));
      expect(warning).to.include("can't replace db.1").and.include("the data of volume data is on n2");
      c.settle();
      expect(ids("db")).to.deep.equal(before);
      expect(status("db").state).to.equal(UpdateState.UPDATE_PAUSED);
      expect(status("db").message).to.include("node.hostname==n3 not satisfied on n2");
    });

  it("applies the failure action without stopping anything", () => {
    const update = { failureAction: FailureAction.FAILURE_ROLLBACK, parallelism: 1 };
    c.create("db", using([mount("data")], "n2", { update }));
    c.settle();
    const before = ids("db");
    c.update("db", using([mount("data")], "n3", { update }));
    c.settle();
    expect([ids("db"), status("db").state]).to.deep.equal([before, UpdateState.UPDATE_ROLLBACK_COMPLETED]);
  });

  it("keeps a database while its node is paused, and then goes on", () => {
    c.create("db", using([mount("data")], "n2"));
    c.settle();
    const before = ids("db");
    setAvailability("n2", NodeAvailability.PAUSE);
    c.update("db", { task: { container: { mounts: [mount("data")], env: { version: "2" } } } });
    c.settle();
    expect(ids("db")).to.deep.equal(before);
    expect(status("db").message).to.include("n2 not available");
    setAvailability("n2", NodeAvailability.ACTIVE);
    c.settle();
    expect([nodesOf("db"), status("db").state]).to.deep.equal([["n2"], UpdateState.UPDATE_COMPLETED]);
  });

  for (const order of [UpdateOrder.STOP_FIRST, UpdateOrder.START_FIRST])
    it(`updates a global service beside a paused node, with order ${order}`, () => {
      const update = { order, parallelism: 1, failureAction: FailureAction.FAILURE_ROLLBACK };
      const settings = (text) => ({ serviceMode: ServiceMode.GLOBAL, replicas: 0, update, task: version(text) });
      c.create("a", settings("1"));
      c.settle();
      setAvailability("n1", NodeAvailability.PAUSE);
      c.update("a", settings("2"));
      c.settle();
      expect(c.running("a").map(({ nodeId, specVersion }) => `${nodeId} ${specVersion}`)).to.have.members([
        "n1 1",
        "n2 2",
        "n3 2",
      ]);
      expect(status("a").state).to.equal(UpdateState.UPDATE_UPDATING);
    });

  it("warns before a constraint stops all tasks of a global service", () => {
    const settings = (node) => ({ serviceMode: ServiceMode.GLOBAL, replicas: 0, task: { placement: on(node) } });
    c.create("a", settings(""));
    c.settle();
    expect(updateWarnings(c.state, c.update("a", settings("n1")))).to.deep.equal([]);
    expect(updateWarnings(c.state, c.update("a", settings("typo"))).join()).to.include("all its tasks are stopped");
  });

  it("repairs a replica that is down although another one can't be replaced", () => {
    const settings = (text, constraints = []) => ({
      replicas: 2,
      task: { container: { mounts: [mount("data")], env: { version: text } }, placement: { constraints } },
    });
    c.createUndecided("db", settings("1"));
    c.settle();
    for (const id of nodesOf("db")) report(id, ["data"]);
    c.update("db", settings("bad"));
    c.settle();
    c.update("db", settings("2", [`node.hostname!=${nodesOf("db")[0]}`]));
    c.settle();
    expect(c.running("db").map(({ spec }) => spec.container.env.version)).to.have.members(["1", "2"]);
    expect(status("db").state).to.equal(UpdateState.UPDATE_PAUSED);
  });

  it("gives the same room to no two services", () => {
    for (const name of ["a", "b"]) c.create(name, { task: cpus(2, "n1") });
    c.settle();
    for (const name of ["a", "b"]) c.update(name, { task: cpus(5, "n1") });
    c.settle();
    expect(["a", "b"].flatMap(nodesOf)).to.deep.equal(["n1", "n1"]);
    expect([status("a").state, status("b").state]).to.have.members([
      UpdateState.UPDATE_COMPLETED,
      UpdateState.UPDATE_PAUSED,
    ]);
  });

  it("waits while another service shrinks slowly", () => {
    const shrinking = (count) => ({
      replicas: 3,
      update: { parallelism: 1, delayMs: 10_000 },
      task: cpus(count, "n1"),
    });
    c.create("a", { task: cpus(1, "n1") });
    c.create("b", shrinking(2));
    c.settle();
    c.update("a", { task: cpus(5, "n1") });
    c.update("b", shrinking(1));
    c.settle();
    expect(status("a").state).to.equal(UpdateState.UPDATE_COMPLETED);
  });

  it("lets two services exchange what each of them has completely", () => {
    const reserving = (nanoCpus, memoryBytes) => ({
      task: { reservations: { nanoCpus, memoryBytes }, placement: on("n1") },
    });
    c.create("a", reserving(8e9, 0));
    c.create("b", reserving(0, 16e9));
    c.settle();
    c.update("a", reserving(0, 16e9));
    c.update("b", reserving(8e9, 0));
    c.settle();
    expect([status("a").state, status("b").state]).to.deep.equal(Array(2).fill(UpdateState.UPDATE_COMPLETED));
  });

  it("keeps both services if each needs the room of the other, and not both fit", () => {
    for (const name of ["a", "b"]) c.create(name, { task: cpus(3, "n1") });
    c.settle();
    const before = ["a", "b"].flatMap(ids);
    for (const name of ["a", "b"]) c.update(name, { task: cpus(6, "n1") });
    c.settle();
    expect(["a", "b"].flatMap(ids)).to.deep.equal(before);
    expect([status("a").state, status("b").state]).to.deep.equal(Array(2).fill(UpdateState.UPDATE_PAUSED));
  });

  it("updates a global service on all nodes but the full one, whose task stays", () => {
    c.create("a", { serviceMode: ServiceMode.GLOBAL, replicas: 0 });
    c.create("b", { task: cpus(7, "n1") });
    c.settle();
    c.update("a", { serviceMode: ServiceMode.GLOBAL, replicas: 0, task: cpus(2) });
    c.settle();
    const versions = c.running("a").map(({ nodeId, specVersion }) => `${nodeId} ${specVersion}`);
    expect(versions).to.have.members(["n1 1", "n2 2", "n3 2"]);
    expect(status("a").state).to.equal(UpdateState.UPDATE_PAUSED);
    expect(status("a").message).to.include("insufficient resources on n1");
  });

  it("counts what the old task releases, and gives the same room to no two replacements", () => {
    const settings = (count) => ({ replicas: 2, update: { parallelism: 2 }, task: cpus(count, "n1") });
    c.create("a", settings(3));
    c.settle();
    c.update("a", settings(4));
    c.settle();
    expect(status("a").state).to.equal(UpdateState.UPDATE_COMPLETED);
    c.update("a", settings(3));
    c.settle();
    c.update("a", settings(5));
    c.settle();
    expect(c.running("a").map(({ spec }) => spec.reservations.nanoCpus / 1e9)).to.have.members([3, 5]);
  });

  it("keeps a task whose new host port another service has", () => {
    const port = (published) => ({ ports: [{ target: 80, published, mode: 2 }], task: { placement: on("n1") } });
    c.create("a", port(81));
    c.create("b", port(82));
    c.settle();
    // The allocator of this cluster leaves ports out.
    c.run((tx) => tx.put("task", { ...c.running("b")[0], ports: c.service("b").spec.ports }));
    const before = ids("a");
    c.update("a", port(82));
    c.settle();
    expect(ids("a")).to.deep.equal(before);
    expect(status("a").message).to.include("port 82/tcp in use on n1");
  });

  it("waits for room that another service of the deployment releases", () => {
    c.create("a", { task: cpus(1, "n1") });
    c.create("b", { task: cpus(7, "n1") });
    c.settle();
    c.update("a", { task: cpus(7, "n1") });
    c.update("b", { task: cpus(1, "n1") });
    c.settle();
    expect([status("a").state, status("b").state]).to.deep.equal(Array(2).fill(UpdateState.UPDATE_COMPLETED));
  });

  it("gives what an update frees to the replacement, and not to a task that has waited longer", () => {
    c.create("a", { task: cpus(6, "n1") });
    c.settle();
    c.create("large", { task: cpus(7, "n1") });
    c.settle();
    c.update("a", { task: { ...cpus(6, "n1"), ...version("2") } });
    c.settle();
    expect([nodesOf("a"), nodesOf("large")]).to.deep.equal([["n1"], []]);
  });

  for (const parallelism of [1, 2, 0])
    it(`says which replicas without another node a drain keeps, with the parallelism ${parallelism}`, () => {
      c.create("web", { replicas: 3, task: { placement: on("n1") }, update: { parallelism } });
      c.settle();
      setAvailability("n1", NodeAvailability.DRAIN);
      const kept = () =>
        checkEvictions(c.state, c.state.get("node", "n1"), c.cluster.now, true).flatMap(
          (text) => /^\S+(?= keeps running)/.exec(text) ?? [],
        );
      const announced = kept();
      c.settle();
      expect(announced).to.have.members(c.running("web").map(({ name }) => name));
      expect(kept(), "when the drain is repeated").to.eql(announced);
    });

  it("names the tasks that a drain leaves without a node", () => {
    c.create("db", using([mount("data")]));
    c.settle();
    const [home] = nodesOf("db");
    report(home, ["data"]);
    c.create("once", { task: { placement: on(home), restart: { condition: RestartCondition.RESTART_NONE } } });
    c.create("first", { task: { placement: on(home) }, update: { order: UpdateOrder.START_FIRST } });
    c.create("web", { replicas: 6 });
    c.settle();
    setAvailability(home, NodeAvailability.DRAIN);
    const warnings = checkEvictions(c.state, c.state.get("node", home), c.cluster.now, true);
    expect(warnings.map((text) => text.split(":")[0])).to.deep.equal([
      "db.1 is stopped, and stays down",
      `first.1 keeps running on ${home}`,
      "once.1 is stopped, and stays down",
    ]);
    c.settle();
    expect(["db", "first", "once", "web"].map((name) => nodesOf(name).length)).to.deep.equal([0, 1, 0, 6]);
    expect(checkEvictions(c.state, c.state.get("node", home), c.cluster.now, true).join()).to.include(
      "db.1 stays down",
    );
  });
});

describe("tasks with several volumes", () => {
  const backup = [mount("data", true), mount("uploads", true)];
  beforeEach(() => {
    c = operatedCluster(3);
  });

  it("wait if no node has them all, and say where each is", () => {
    report("n2", ["data"]);
    report("n3", ["uploads"]);
    const [warning] = updateWarnings(c.state, c.create("backup", using(backup)));
    c.settle();
    for (const text of [warning, c.tasks("backup")[0].status.error])
      expect(text).to.include("volume data is on n2, but uploads is on n3");
    report("n2", ["data", "uploads"]);
    c.settle();
    expect(nodesOf("backup")).to.deep.equal(["n2"]);
  });

  it("keep the services together whose volumes they mount, also if only one of them has a constraint", () => {
    c.create("db", using([mount("data")]));
    c.create("app", using([mount("uploads")], "n3"));
    c.create("other", using([mount("cache")]));
    c.create("backup", using([...backup, mount("cache", true)], "", { replicas: 0 }));
    c.settle();
    expect(["db", "app", "other"].flatMap(nodesOf)).to.deep.equal(["n3", "n3", "n3"]);
  });

  it("get no empty volume from an update that adds one of another node", () => {
    c.create("db", using([mount("data")], "n2"));
    c.settle();
    report("n3", ["uploads"]);
    const before = ids("db");
    c.update("db", using([mount("data"), mount("uploads")]));
    c.settle();
    expect([ids("db"), status("db").state]).to.deep.equal([before, UpdateState.UPDATE_PAUSED]);
  });

  it("all run beside the service whose volume they only read", () => {
    c.create("app", using([mount("static")], "n2"));
    c.settle();
    c.create("web", using([mount("static", true)], "", { replicas: 3 }));
    c.settle();
    expect(nodesOf("web")).to.deep.equal(["n2", "n2", "n2"]);
  });

  it("keep their own data apart, with a warning, if they also read the volume of another service", () => {
    c.create("certbot", using([mount("certs")], "n3"));
    c.settle();
    c.createUndecided("db", using([mount("data"), mount("certs", true)], "", { replicas: 3 }));
    const { spec } = c.service("db");
    c.settle();
    expect(nodesOf("db")).to.deep.equal(["n1", "n2", "n3"]);
    expect(volumeWarnings(c.state, spec).join()).to.include(
      "volume certs has files only where another service writes it",
    );
  });

  it("read no copy that the writer has left behind, although their other volume is there", () => {
    for (const id of ["n2", "n3"]) report(id, id === "n2" ? ["data", "dumps"] : ["data"]);
    c.create("db", using([mount("data")], "n3"));
    c.settle();
    c.create("backup", using([mount("data", true), mount("dumps")]));
    c.settle();
    expect(c.tasks("backup")[0].status.error).to.include("volume data is on n3, but dumps is on n2");
  });

  it("move with a copy after a paused update, and with a warning if the copy is old", () => {
    const used = (id, at) =>
      c.changeNode(id, (node) => ({
        ...node,
        description: { ...node.description, volumes: ["data"], volumeUses: { data: at } },
      }));
    c.create("db", using([mount("data")], "n2"));
    c.settle();
    used("n2", 100_000);
    used("n3", 1_000);
    const moved = (replicas) =>
      updateWarnings(c.state, c.update("db", using([mount("data")], "n3", { replicas }))).join();
    expect(moved(1)).to.include("To move a volume");
    c.settle();
    expect(moved(0)).to.equal("");
    c.settle();
    expect(moved(1)).to.include("the copy on n2 was used later");
    c.settle();
    expect([nodesOf("db"), status("db").state]).to.deep.equal([["n3"], UpdateState.UPDATE_COMPLETED]);
  });

  it("don't follow another reader", () => {
    for (const id of ["n1", "n2"]) report(id, ["data"]);
    c.create("web", using([mount("data", true)], "n1"));
    c.create("other", using([mount("data", true)], "n2"));
    c.settle();
    c.update("web", { task: { container: { mounts: [mount("data", true)], env: { version: "2" } } } });
    c.settle();
    expect(nodesOf("web")).to.deep.equal(["n1"]);
  });

  it("follow the writer to a copy of the volume, if they only read", () => {
    report("n1", ["data"]);
    c.create("backup", using([mount("data", true)]));
    c.settle();
    report("n2", ["data"]);
    c.create("db", using([mount("data")], "n2"));
    c.settle();
    c.update("backup", { task: { container: { mounts: [mount("data", true)], env: { version: "2" } } } });
    c.settle();
    expect(nodesOf("backup")).to.deep.equal(["n2"]);
  });

  it("find the volume of a task that has ended before its node has reported it", () => {
    const once = (node) => ({
      task: { ...using([mount("data")], node).task, restart: { condition: RestartCondition.RESTART_NONE } },
    });
    c.create("job", once("n1"));
    c.settle();
    const [task] = c.tasks("job");
    c.run((tx) =>
      tx.put("task", { ...task, status: { ...task.status, state: TaskState.TASK_COMPLETE, startedAt: 1 } }),
    );
    c.update("job", once("n2"));
    c.settle();
    expect(c.live("job")[0].status.error).to.include("the data of volume data is on n1");
  });
});

describe("the removal of a node", () => {
  it("names its volumes, and records them in the services that lose them until these are updated", () => {
    c = operatedCluster(3);
    c.create("db", using([mount("data")], "n2"));
    c.create("cache", using([mount("data")], "n3"));
    c.create("stopped", using([mount("old")], "", { replicas: 0 }));
    c.settle();
    report("n2", ["data", "old", "unused"]);
    report("n3", ["data"]);
    const events = [];
    c.state.watch((batch) => events.push(...eventsOf(c.state, batch)));
    const warnings = c.run((tx) =>
      giveUpVolumes(tx, c.ctx, ops.removeNode(tx, c.ctx, { ref: "n2", force: true, members: [] })),
    );
    expect(warnings[0]).to.include("n2: data, old and unused");
    expect(warnings.slice(1).map((text) => text.split(".")[0])).to.have.members([
      "db waits for the data of volume data",
      "stopped waits for the data of volume old",
    ]);
    const lost = events.filter(({ action }) => action === "data_lost").map(({ name, reason }) => `${name}: ${reason}`);
    expect(lost).to.have.members(["db: volume data was on n2", "stopped: volume old was on n2"]);
    expect(c.service("db").lostData).to.deep.include({ node: "n2", volumes: ["data"] });
    expect(c.update("db", using([mount("data")])).lostData).to.equal(undefined);
  });
});

describe("the deadline of an update", () => {
  const update = (more = {}) => ({ parallelism: 1, monitorMs: 5_000, deadlineMs: 30_000, ...more });
  beforeEach(() => {
    c = operatedCluster(1);
  });

  it("applies the failure action to an update whose new task does not come to run", () => {
    const settings = update({ order: UpdateOrder.START_FIRST, failureAction: FailureAction.FAILURE_ROLLBACK });
    c.create("a", { update: settings, task: cpus(5) });
    c.settle();
    const before = ids("a");
    c.update("a", { update: settings, task: cpus(6) });
    c.settle(29_000);
    expect(status("a").state).to.equal(UpdateState.UPDATE_UPDATING);
    c.settle();
    expect([ids("a"), status("a").state]).to.deep.equal([before, UpdateState.UPDATE_ROLLBACK_COMPLETED]);
    expect(status("a").message).to.match(/^no progress for 30s, because a\.1 does not run yet: no suitable node/);
  });

  it("pauses an update that waits for a job", () => {
    c.create("migrate");
    c.create("a", { update: update() });
    c.settle();
    c.update("a", { update: update(), task: version("2"), dependsOn: [{ service: "migrate", completed: true }] });
    c.settle();
    expect(status("a")).to.include({
      state: UpdateState.UPDATE_PAUSED,
      message: "no progress for 30s, because it waits for migrate to complete",
    });
  });

  it("keeps the progress of a task that has ended since", () => {
    c = operatedCluster(2);
    const settings = { replicas: 2, update: update({ delayMs: 120_000 }) };
    c.create("a", settings);
    c.settle(200_000);
    c.update("a", { ...settings, task: version("2") });
    c.settle();
    setAvailability(c.running("a").find(({ specVersion }) => specVersion === 2).nodeId, NodeAvailability.DRAIN);
    c.settle(1_000);
    expect(status("a").state).to.equal(UpdateState.UPDATE_UPDATING);
  });

  it("does not end an update that takes longer, but proceeds", () => {
    const settings = { replicas: 4, update: update({ delayMs: 40_000 }) };
    c.create("a", settings);
    c.settle();
    c.update("a", { ...settings, task: version("2") });
    c.settle(600_000);
    expect(status("a").state).to.equal(UpdateState.UPDATE_COMPLETED);
  });
});
