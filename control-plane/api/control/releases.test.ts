import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import * as ops from "#control-plane/operations/index.ts";
import { deleteRetiredFiles } from "#control-plane/operations/secrets/files.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { reasonToKeep } from "#control-plane/operations/volumes/stack-volumes.ts";
import { DeployStackRequest, RestoreReleaseRequest } from "#proto/gen/control.ts";
import { NetworkSpec, RestartCondition, ServiceMode, VolumeRecord } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { updateState } from "#proto/model/service.ts";
import { stackHandlers } from "./handlers/stacks.ts";

describe("the releases of a stack", () => {
  let c: ReturnType<typeof operatedCluster>;
  let api: ReturnType<typeof stackHandlers>;
  const CALL = { account: "ci" };
  const service = (name, version, { task, ...more } = {}) =>
    c.specOf(name, { ...more, task: { ...task, container: { env: { version }, ...task?.container } } });
  const settle = () => {
    c.settle();
    c.run(deleteRetiredFiles);
  };
  const send = (services, more) =>
    api.deployStack(DeployStackRequest.fromPartial({ name: "s", services, ...more }), CALL);
  const deploy = async (version, { web, others = [], ...more } = {}) => {
    const response = await send([service("web", version, web), ...others], more);
    settle();
    return response;
  };
  const rollBack = (more) => {
    const { warnings } = api.restoreRelease(RestoreReleaseRequest.fromPartial({ name: "s", ...more }), CALL);
    settle();
    return warnings.join("\n");
  };
  const history = () => api.listReleases({ name: "s" }).releases;
  const statuses = () => history().map(({ number, status }) => `${number} ${status}`);
  const versions = (tasks) =>
    tasks
      .map(({ spec }) => spec.container.env.version)
      .sort()
      .join();
  const seen = (name = "web") => versions(c.running(name));
  const describeNode = (fields) =>
    c.changeNode("n1", (node) => ({ ...node, description: { ...node.description, ...fields } }));
  const withFiles = (config, secret = "x") => ({
    web: {
      task: { container: { configs: [{ name: "conf", target: "conf" }], secrets: [{ name: "key", target: "key" }] } },
    },
    files: [
      { annotations: { name: "conf" }, data: Buffer.from(config) },
      { annotations: { name: "key" }, data: Buffer.from(secret), secret: true },
    ],
  });
  const files = () => {
    const { configs, secrets } = c.running("web")[0].spec.container;
    return [...configs, ...secrets].map(({ id }) => String(c.state.get("file", id).spec.data));
  };

  beforeEach(() => {
    c = operatedCluster(1);
    const writeInSteps = (_, operation, how) =>
      how?.isPlan ? finish(operation(c.state.begin(), c.ctx)) : c.run((tx) => finish(operation(tx, c.ctx)));
    const access = { state: c.state, read: (from) => from(c.state), writeInSteps };
    api = stackHandlers(access, {}, { now: () => c.ctx.now, after: () => () => {} }, async () => new Map());
  });

  it("are the deployments that have changed something, with their results and without values", async () => {
    for (const version of ["a", "a", "bad"]) await deploy(version);
    await send([service("web", "b")]);
    await send([service("web", "hunter2")], { message: "Fix the cart" });
    expect(statuses()).to.eql(["4 deploying", "3 superseded", "2 failed", "1 succeeded"]);
    settle();
    expect(history()[0]).to.deep.include({
      status: "succeeded",
      user: "ci",
      message: "Fix the cart",
      changes: ["web: environment"],
    });
    expect(JSON.stringify(history())).not.to.include("hunter2");
  });

  it("return to the last good one, and only once", async () => {
    for (const version of ["a", "b", "bad", "c"]) await deploy(version);
    rollBack({ plan: true });
    expect([seen(), history().length]).to.eql(["c", 4]);
    rollBack();
    expect([seen(), history()[0].rollbackTo, statuses()[0]]).to.eql(["b", 2, "5 succeeded"]);
    expect(rollBack).to.throw("already rolled back, to release 2");
    rollBack({ number: 4 });
    expect([seen(), c.state.count("revision")]).to.eql(["c", 4]);
    expect(() => rollBack({ number: 9 })).to.throw("keeps no release 9");
  });

  it("don't count as good when their tests have failed", async () => {
    await deploy("a");
    const { releaseId, actions } = await deploy("b");
    api.rollBackStack({ networks: [], services: { [actions[0].id]: actions[0].specVersion }, releaseId }, CALL);
    await deploy("c");
    rollBack();
    expect([seen(), statuses()[2]]).to.eql(["a", "2 rolled back"]);
  });

  it("take their config along when their deployment is undone", async () => {
    await deploy("a", withFiles("good"));
    const { releaseId, actions } = await deploy("bad", withFiles("rejected"));
    const { id, specVersion } = actions.at(-1);
    api.rollBackStack({ networks: [], services: { [id]: specVersion }, releaseId }, CALL);
    settle();
    expect([files()[0], String(c.state.fileByName("config", "conf").spec.data)]).to.eql(["good", "good"]);
    expect((await deploy("a", withFiles("good"))).actions.map(({ action }) => action)).to.eql(
      Array(3).fill("unchanged"),
    );
  });

  it("have succeeded although one rotation has interrupted them, and another one has begun since", async () => {
    await deploy("a", withFiles("a"));
    await send([service("web", "b", withFiles("a").web)], { files: withFiles("a").files });
    c.rotate("key", "y");
    settle();
    c.rotate("key", "z");
    await deploy("bad", withFiles("a"));
    expect(statuses()).to.eql(["3 failed", "2 succeeded", "1 succeeded"]);
    rollBack();
    expect(seen()).to.equal("b");
  });

  it("have failed if a rollback leaves a secret with two values, until it is rotated", async () => {
    const others = [service("db", "a", withFiles("a").web)];
    await deploy("a", { ...withFiles("a", "old"), others });
    await deploy("bad", { ...withFiles("a", "new"), others });
    rollBack();
    expect(statuses()[0]).to.equal("3 failed");
    c.rotate("key", "new");
    settle();
    expect(statuses()[0]).to.equal("3 succeeded");
  });

  describe("with other variables of a service with data", () => {
    const mounts = [{ type: "volume", source: "s_db", target: "/data", labels: { [STACK_LABEL]: "s" } }];
    const db = (password) => service("db", password, { task: { container: { mounts } } });
    const imageOf = (name) => c.service(name).spec.task.container.imageDigest;
    beforeEach(async () => {
      await deploy("a", { others: [db("old")] });
      describeNode({
        images: [
          { digest: "sha256:new", names: ["localhost/web:1"], indexDigests: [] },
          { digest: "sha256:web", names: [], indexDigests: [] },
        ],
      });
      await deploy("b", { others: [db("hunter2")] });
      expect(imageOf("db")).to.equal("sha256:new");
    });

    it("come back only when the user has said what is meant", () => {
      expect(rollBack).to.throw(/^(?!.*hunter2).*variable version of db.*--images-only.*--all-settings/s);
      rollBack({ allSettings: true });
      expect([seen(), seen("db"), imageOf("db")]).to.eql(["a", "old", "sha256:web"]);
    });

    it("can bring back their images alone", () => {
      rollBack({ imagesOnly: true });
      expect([seen(), seen("db"), imageOf("db"), statuses()[0]]).to.eql(["b", "hunter2", "sha256:web", "3 succeeded"]);
    });
  });

  it("start a service again that a later one has stopped, but none that a user has", async () => {
    await deploy("a", { others: [service("db", "a")] });
    await deploy("a", { web: { replicas: 0 }, others: [service("db", "a")] });
    c.update("db", { ...c.service("db").spec, replicas: 0 });
    rollBack();
    expect([seen(), seen("db")]).to.eql(["a", ""]);
  });

  it("name --prune if a later service has taken their port", async () => {
    c.run((tx) =>
      ops.createNetwork(tx, c.ctx, {
        spec: NetworkSpec.fromPartial({ annotations: { name: "ingress" }, driver: "overlay", ingress: true }),
      }),
    );
    const ports = [{ published: 80, target: 80 }];
    await deploy("a", { web: { ports } });
    await deploy("b", { others: [service("proxy", "b", { ports })] });
    expect(rollBack).to.throw(/proxy.*add --prune/is);
    rollBack({ prune: true });
    expect(seen()).to.equal("a");
  });

  it("come back with their digest and config, but with today's replicas and secret", async () => {
    await deploy("a", withFiles("first", "old"));
    describeNode({
      images: [
        { digest: "sha256:new", names: ["localhost/web:1"], indexDigests: [] },
        { digest: "sha256:web", names: [], indexDigests: [] },
      ],
    });
    for (const version of ["b", "c", "d"]) await deploy(version, withFiles(version, "new"));
    c.update("web", { ...c.service("web").spec, replicas: 2 });
    const digest = () => c.running("web")[0].spec.container.imageDigest;
    expect(digest()).to.equal("sha256:new");
    rollBack({ number: 1 });
    expect([seen(), digest(), files()]).to.eql(["a,a", "sha256:web", ["first", "new"]]);
    expect(String(c.state.fileByName("config", "conf").spec.data)).to.equal("first");
  });

  it("come back without a canary, and leave replicas alone that have them", async () => {
    const canary = { sharePercent: 0, forMs: 30_000, maxErrorsPercent: 1, promote: "manual" };
    const tried = (more) => ({ ...more, web: { ...more.web, canary } });
    await deploy("a", tried(withFiles("a")));
    await deploy("b", withFiles("b"));
    const [{ id }] = c.running("web");
    await deploy("c", tried(withFiles("c", "typo")));
    rollBack();
    expect([c.running("web").map((task) => task.id), files()]).to.eql([[id], ["b", "x"]]);
    rollBack({ number: 1 });
    expect([seen(), updateState(c.service("web"))]).to.eql(["a", "completed"]);
  });

  it("warn if they get no canary because no replica runs", async () => {
    const canary = { sharePercent: 0, forMs: 30_000, maxErrorsPercent: 1, promote: "manual" };
    await deploy("a", { web: { canary, replicas: 0 } });
    expect((await deploy("b", { web: { canary } })).warnings.join()).to.include("web gets no canary");
    expect((await deploy("c", { web: { canary } })).warnings).to.eql([]);
  });

  for (const order of [
    [{ [STACK_LABEL]: "s" }, {}],
    [{}, { [STACK_LABEL]: "s" }],
  ])
    it(`keep a volume that the ${order[0][STACK_LABEL] ? "undone" : "restored"} one calls external`, async () => {
      const withVolume = (labels) => ({
        web: { task: { container: { mounts: [{ type: "volume", source: "s_data", target: "/data", labels }] } } },
      });
      const [{ id: nodeId }] = c.state.all("node");
      c.run((tx) => tx.put("volume", VolumeRecord.fromPartial({ id: `${nodeId}/s_data`, nodeId, name: "s_data" })));
      await deploy("a", withVolume(order[0]));
      await deploy("b", withVolume(order[1]));
      rollBack({ allSettings: true });
      expect(reasonToKeep(c.state, "s", { name: "s_data", nodeId: "n1" })).to.equal("it is external");
    });

  it("don't come back without a secret that they need", async () => {
    await deploy("a", withFiles("a"));
    await deploy("b");
    c.run((tx) => ops.removeFile(tx, { kind: "secret", ref: "key" }));
    expect(rollBack).to.throw("needs the secret key, which was removed");
  });

  const once = { task: { restart: { condition: RestartCondition.RESTART_NONE } } };
  for (const isAwaited of [true, false])
    it(`run no earlier migration${isAwaited ? ", and don't wait for one that has failed" : ""}`, async () => {
      const { fate } = c.cluster;
      c.cluster.fate = (task) => (task.serviceName === "migrate" && fate(task) === "run" ? "complete" : fate(task));
      const web = { dependsOn: isAwaited ? [{ service: "migrate", completed: true }] : [] };
      for (const version of ["a", "b", "bad"])
        await deploy(version, { web, others: [service("migrate", version, once)] });
      expect(rollBack({ number: 1, prune: true })).to.include("migration migrate ran since, with releases 2, 3.");
      expect([seen(), versions(c.tasks("migrate")), statuses()[0]]).to.eql(["a", "a,b,bad", "4 succeeded"]);
      for (const replicas of [0, 1]) {
        c.update("web", { ...c.service("web").spec, replicas });
        settle();
      }
      expect(seen()).to.equal("a");
      const { spec } = c.service("web");
      c.update("web", { ...spec, task: { ...spec.task, forceUpdate: 1 } });
      settle();
      expect(updateState(c.service("web"))).to.equal("completed");
      const { actions } = await deploy("a", { web, others: [service("migrate", "a", once)] });
      expect(actions.map(({ action }) => action)).to.eql(["unchanged", "unchanged"]);
      await deploy("c", { web, others: [service("migrate", "c", once)] });
      expect([seen(), versions(c.tasks("migrate"))]).to.eql(["c", "a,b,bad,c"]);
    });

  for (const kind of [once, { serviceMode: ServiceMode.REPLICATED_JOB }])
    it(`let no rotation run the ${kind === once ? "one-off service" : "job"} after a rollback`, async () => {
      c.cluster.fate = (task) => (task.serviceName === "migrate" ? "complete" : "run");
      const { web, files } = withFiles("a");
      const migration = (version) => service("migrate", version, { ...kind, task: { ...kind.task, ...web.task } });
      for (const version of ["a", "b"]) await deploy(version, { web, files, others: [migration(version)] });
      rollBack();
      expect([versions(c.tasks("migrate")), statuses()[0]]).to.eql(["a,b", "3 succeeded"]);
      const { services, warnings } = c.rotate("key", "y");
      settle();
      expect([versions(c.tasks("migrate")), services]).to.eql(["a,b", ["web"]]);
      expect(warnings.join()).to.include("tsctl service update --force migrate");
      const { spec } = c.service("migrate");
      c.update("migrate", { ...spec, task: { ...spec.task, forceUpdate: 1 } });
      settle();
      expect(versions(c.tasks("migrate"))).to.equal("a,a,b");
    });

  it("stop a later migration that has not run yet, until it is deployed again", async () => {
    const fates = { migrate: "complete", added: "complete", web: "run" };
    c.cluster.fate = (task) =>
      task.serviceName === "web" && versions([task]) === "b" ? "hang" : fates[task.serviceName];
    const migration = (name, version) => service(name, version, { ...once, dependsOn: [{ service: "web" }] });
    const others = [migration("migrate", "b"), migration("added", "b")];
    await deploy("a", { others: [migration("migrate", "a")] });
    await deploy("b", { others });
    expect(rollBack()).to.include("migrate has not completed").and.not.include("ran since");
    const runs = () => versions([...c.tasks("migrate"), ...c.tasks("added")]);
    expect([seen(), runs()]).to.eql(["a", "a"]);
    await deploy("c", { others });
    expect(runs()).to.equal("a,b,b");
  });

  it("leave a stopped migration stopped when its next version is undone", async () => {
    c.cluster.fate = (task) => (task.serviceName === "web" ? "run" : versions([task]) === "b" ? "hang" : "complete");
    const retried = { task: { restart: { condition: RestartCondition.RESTART_ON_FAILURE } } };
    await deploy("a");
    await deploy("b", { others: [service("added", "b", retried)] });
    rollBack();
    await deploy("c", { others: [service("added", "c", retried)] });
    expect(c.rollBack("added").spec.replicas).to.equal(0);
  });

  it("don't wait for a migration that hangs", async () => {
    c.cluster.fate = (task) => (task.serviceName === "migrate" && versions([task]) !== "c" ? "complete" : "run");
    const web = { dependsOn: [{ service: "migrate", completed: true }] };
    for (const version of ["a", "b", "c"]) await deploy(version, { web, others: [service("migrate", version, once)] });
    rollBack({ number: 1 });
    expect([seen(), seen("migrate")]).to.eql(["a", "c"]);
  });

  it("bring back a server whose later version exits with 0", async () => {
    c.cluster.fate = (task) => (versions([task]) === "b" ? "complete" : "run");
    for (const version of ["a", "b"]) await deploy(version, { web: once });
    rollBack();
    expect(seen()).to.equal("a");
  });

  for (const kind of ["stack", "service"])
    it(`don't return by default to one that a ${kind} rollback has left`, async () => {
      for (const version of ["a", "buggy"]) await deploy(version);
      c.run((tx) => tx.put("release", { ...tx.releasesOf("s")[0], status: history()[0].status }));
      if (kind === "stack") api.restoreRelease(RestoreReleaseRequest.fromPartial({ name: "s" }), CALL);
      else c.rollBack("web");
      await deploy("bad");
      rollBack();
      expect(seen()).to.equal("a");
    });

  it("continue a rollback that has failed when it is repeated", async () => {
    for (const version of ["a", "b", "buggy"]) await deploy(version);
    c.cluster.fate = () => "fail";
    rollBack({ number: 1 });
    c.cluster.fate = () => "run";
    rollBack();
    expect([seen(), statuses()[0]]).to.eql(["a", "4 succeeded"]);
  });

  it("say which secrets don't return, and which changes by hand are undone", async () => {
    for (const secret of ["old", "new"]) await deploy("a", withFiles("a", secret));
    expect(rollBack()).to.include("secret key does not return to its value of release 1 in web");
    const { spec } = c.service("web");
    c.update("web", { ...spec, task: { ...spec.task, drainMs: 1 } });
    expect(rollBack({ plan: true })).to.include("To undo only that, use --to 2");
  });

  it("bring back a server that is not restarted", async () => {
    for (const version of ["a", "bad"]) await deploy(version, { web: once });
    rollBack();
    expect(seen()).to.equal("a");
  });

  it("bring back removed services and networks, and remove later services only with prune", async () => {
    const networks = [{ annotations: { name: "back" }, driver: "overlay", ipv4: true }];
    await deploy("a", { networks, others: [service("old", "a", { task: { networks: [{ target: "back" }] } })] });
    await deploy("b", { prune: true, others: [service("later", "b")] });
    c.run((tx) => ops.removeNetwork(tx, c.ctx, { ref: "back" }));
    expect(rollBack()).to.include("service later is not in release 1");
    expect([seen("old"), seen("later")]).to.eql(["a", "b"]);
    rollBack({ number: 1, prune: true });
    expect(c.service("later")).to.equal(undefined);
  });

  it("include the services of other files", async () => {
    await deploy("a");
    await send([service("other", "x")]);
    settle();
    await deploy("b");
    rollBack();
    expect([seen(), history()[0].rollbackTo]).to.eql(["a", 2]);
  });

  it("are bounded, keep the last good one, and end with the stack", async () => {
    const counts = () => ["release", "revision", "file"].map((table) => c.state.count(table));
    for (let i = 1; i <= 12; i++) await deploy(`v${i}`, withFiles(`c${i}`));
    expect(counts()).to.eql([10, 10, 11]);
    for (let i = 0; i < 12; i++) await deploy("bad", withFiles(`d${i}`));
    expect(statuses().slice(9)).to.eql(["15 failed", "12 succeeded"]);
    await api.removeStack({ name: "s" }, CALL);
    settle();
    expect(counts()).to.eql([0, 0, 0]);
  });

  it("are bounded in bytes", async () => {
    c.run((tx) => tx.put("cluster", { ...tx.cluster(), spec: { ...tx.cluster().spec, releaseHistory: 100 } }));
    for (let i = 0; i < 18; i++) await deploy("a", withFiles(String(i).padEnd(1_000_000)));
    expect(history()).to.have.length(16);
  });

  it("keep no deployment from fitting into the log", async () => {
    const { warnings } = await send(Array.from({ length: 40 }, (_, i) => service(`s${i}`, "x".repeat(30_000))));
    expect([statuses(), c.state.count("revision")]).to.eql([["1 too large"], 0]);
    expect(warnings.join()).to.include("too large for the history");
  });
});
