import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import * as ops from "#control-plane/operations/index.ts";
import { createFile } from "#control-plane/operations/secrets/files.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import {
  FailureAction,
  FileReference,
  NodeAvailability,
  RestartCondition,
  ServiceMode,
  SharedFileSpec,
  TaskState,
} from "#proto/gen/types.ts";

const HOUR = 3_600_000;

describe("tasks that run again", () => {
  it("of a schedule wait for their database, and their run does not end meanwhile", () => {
    const c = operatedCluster(1);
    c.cluster.fate = ({ serviceName }) => (serviceName === "backup" ? "complete" : "run");
    c.create("db");
    c.create("backup", {
      serviceMode: ServiceMode.REPLICATED_JOB,
      schedule: { cron: "0 * * * *" },
      dependsOn: [{ service: "db" }],
    });
    c.settle(HOUR);
    expect(c.tasks("backup")).to.have.length(1);
    const stuck = {
      task: { container: { env: { version: "2" } }, placement: { constraints: ["node.hostname==none"] } },
    };
    c.update("db", { replicas: 0 });
    c.settle(0);
    c.update("db", stuck);
    c.settle(HOUR);
    expect([c.tasks("backup").length, c.service("backup").waitsFor]).to.deep.equal([1, "db to run"]);
    c.update("db", {});
    c.settle();
    expect(c.tasks("backup").map(({ status }) => status.state)).to.deep.equal(Array(2).fill(TaskState.TASK_COMPLETE));
  });

  it("after a drain has stopped them wait for their database", () => {
    const c = operatedCluster(2);
    const migration = (version) => ({
      task: { container: { env: { version } }, restart: { condition: RestartCondition.RESTART_NONE } },
      dependsOn: [{ service: "db" }],
    });
    c.create("db");
    c.create("migrate", migration("1"));
    c.settle();
    const drained = c.running("migrate")[0].nodeId;
    c.changeNode(drained, (node) => ({ ...node, spec: { ...node.spec, availability: NodeAvailability.DRAIN } }));
    c.settle();
    c.update("db", { task: { container: { env: { version: "2" } } } });
    c.update("migrate", migration("2"));
    c.cluster.control();
    expect(c.live("migrate")).to.deep.equal([]);
    c.settle();
    expect(c.running("migrate").map(({ specVersion }) => specVersion)).to.deep.equal([2]);
  });

  it("after a failure are the action `resume` of the same deployment, and the failed ones stay", () => {
    const c = operatedCluster(1);
    const services = [c.specOf("migrate", { task: { restart: { condition: RestartCondition.RESTART_NONE } } })];
    const deploy = (fate) => {
      c.cluster.fate = () => fate;
      const [{ action }] = c.run((tx) =>
        finish(ops.deployStack(tx, c.ctx, { name: "s", networks: [], services, prune: false })),
      );
      c.settle();
      return `${action} ${c
        .tasks("migrate")
        .map(({ status }) => status.state)
        .sort()}`;
    };
    const failed = [TaskState.TASK_FAILED, TaskState.TASK_FAILED];
    expect(["fail", "fail", "complete", "fail"].map(deploy)).to.deep.equal([
      `create ${TaskState.TASK_FAILED}`,
      `resume ${failed}`,
      `resume ${[...failed, TaskState.TASK_COMPLETE].sort()}`,
      `unchanged ${[...failed, TaskState.TASK_COMPLETE].sort()}`,
    ]);
  });

  for (const [why, constraints] of [
    ["finds no node", ["node.hostname==none"]],
    ["is rejected", []],
  ])
    it(`of a schedule take the new spec if their run ${why}`, () => {
      const c = operatedCluster(1);
      c.cluster.fate = ({ spec }) => (spec.container.env.version ? "complete" : "reject");
      const job = { serviceMode: ServiceMode.REPLICATED_JOB, schedule: { cron: "0 * * * *" } };
      c.create("backup", { ...job, task: { placement: { constraints } } });
      c.settle(HOUR);
      const { startedAt, endedAt } = c.service("backup").runs;
      expect([startedAt > 0, endedAt]).to.deep.equal([true, 0]);
      c.update("backup", { ...job, task: { container: { env: { version: "2" } } } });
      c.settle();
      expect(c.service("backup").runs).to.include({ startedAt }).and.not.include({ endedAt });
    });

  describe("as the migration of a deployment", () => {
    const setup = (userOfSecret?: string) => {
      const c = operatedCluster(1);
      const key = SharedFileSpec.fromPartial({ annotations: { name: "key" }, secret: true, data: Buffer.from("one") });
      c.run((tx) => createFile(tx, c.ctx, { spec: key }));
      const task = (version, more) => ({ container: { env: { version } }, ...more });
      const once = { restart: { condition: RestartCondition.RESTART_NONE } };
      c.cluster.fate = ({ serviceName, spec }) => {
        if (serviceName === "db") return "run";
        const lacksDatabase = serviceName === "migrate" && !c.service("db");
        return spec.container.env.version === "bad" || lacksDatabase ? "fail" : "complete";
      };
      const migration = (version) => ({ task: task(version, once), dependsOn: [{ service: "db" }] });
      const deploy = (version, { init = version, constraints = [] } = {}) => {
        const services = [
          c.specOf("init", { task: task(init, once) }),
          c.specOf("db", {
            task: task(version, { placement: { constraints } }),
            dependsOn: [{ service: "init", completed: true }],
          }),
          c.specOf("migrate", migration(version)),
        ];
        const user = services.find(({ annotations }) => annotations.name === userOfSecret);
        user?.task.container.secrets.push(FileReference.fromPartial({ name: "key", target: "key" }));
        c.run((tx) => finish(ops.deployStack(tx, c.ctx, { name: "s", networks: [], services, prune: false })));
        c.settle();
        return c.tasks("migrate").filter(({ status }) => status.state === TaskState.TASK_COMPLETE).length;
      };
      deploy("1");
      return { c, deploy, migration };
    };

    for (const [why, obstacle] of [
      ["is paused", { constraints: ["node.hostname==none"] }],
      ["waits for a job", { init: "bad" }],
    ])
      it(`wait for a database whose update ${why}, while scheduled jobs and servers start`, () => {
        const { c, deploy } = setup();
        expect([deploy("2", obstacle), c.service("migrate").blocked]).to.eql([1, true]);
        const dependsOn = [{ service: "db" }];
        c.create("backup", { serviceMode: ServiceMode.REPLICATED_JOB, schedule: { cron: "* * * * *" }, dependsOn });
        c.create("web", { task: { restart: { condition: RestartCondition.RESTART_ON_FAILURE } }, dependsOn });
        c.create("api", { task: { restart: { condition: RestartCondition.RESTART_NONE } }, dependsOn });
        c.settle();
        expect(["backup", "web", "api"].map((name) => c.tasks(name).length)).to.eql([1, 1, 1]);
        expect(deploy("2")).to.equal(2);
      });

    describe("whose database is rolled back while they wait", () => {
      const held = (userOfSecret?: string) => {
        const all = setup(userOfSecret);
        all.deploy("2", { constraints: ["node.hostname==none"] });
        all.c.rollBack("db");
        all.c.settle();
        return all;
      };
      const versionsRun = (c) => [...new Set(c.tasks("migrate").map(({ spec }) => spec.container.env.version))].sort();
      const change = (c, name, more = {}) => {
        const { spec } = c.service(name);
        c.update(name, { ...spec, task: { ...spec.task, ...more } });
        c.settle();
      };

      it("don't run against the former database, also not after an update that changes nothing", () => {
        const { c } = held();
        change(c, "migrate");
        expect(versionsRun(c)).to.eql(["1"]);
        expect(c.service("migrate")).to.include({ blocked: true, waitsFor: "db, whose update was rolled back" });
      });

      for (const user of ["db", "migrate"])
        it(`go on waiting after a rotation for ${user}, and after scaling`, () => {
          const { c } = held(user);
          c.rotate("key", "two");
          c.settle();
          c.update("db", { ...c.service("db").spec, replicas: 2 });
          c.settle();
          expect(versionsRun(c)).to.eql(["1"]);
        });

      for (const [way, act, expected] of [
        ["the next deployment", ({ deploy }) => deploy("2"), ["1", "2"]],
        ["another update of the database", ({ c }) => change(c, "db", { forceUpdate: 1 }), ["1", "2"]],
        ["a forced run", ({ c }) => change(c, "migrate", { forceUpdate: 1 }), ["1", "2"]],
        ["their own rollback", ({ c }) => c.rollBack("migrate"), ["1"]],
      ])
        it(`stop waiting after ${way}`, () => {
          const { c, deploy } = held();
          act({ c, deploy });
          c.settle();
          expect(versionsRun(c)).to.eql(expected);
          expect(c.service("migrate")).to.include({ blocked: false, waitsFor: "", awaited: undefined });
        });
    });

    for (const [kind, serviceMode] of Object.entries({
      service: ServiceMode.REPLICATED,
      job: ServiceMode.REPLICATED_JOB,
    }))
      it(`are not retried against the former database if the new one has run briefly, as a ${kind}`, () => {
        const c = operatedCluster(1);
        const versionOf = (task) => task?.spec.container.env.version;
        const completions = new Set<string>();
        let crashing = "2";
        c.cluster.fate = (task) => {
          if (task.serviceName === "db") return versionOf(task) === crashing ? "fail" : "run";
          const database = versionOf(c.running("db")[0]);
          if (database === undefined || database === crashing) return "fail";
          if (task.status.state === TaskState.TASK_RUNNING) completions.add(`${versionOf(task)} on ${database}`);
          return "complete";
        };
        const deploy = (version) => {
          const container = { env: { version } };
          const update = { parallelism: 1, monitorMs: 5_000, failureAction: FailureAction.FAILURE_ROLLBACK };
          const restart = { condition: RestartCondition.RESTART_ON_FAILURE, delayMs: 5_000 };
          const services = [
            c.specOf("db", { task: { container }, update }),
            c.specOf("migrate", { serviceMode, task: { container, restart }, dependsOn: [{ service: "db" }] }),
          ];
          c.run((tx) => finish(ops.deployStack(tx, c.ctx, { name: "s", networks: [], services, prune: false })));
          c.settle();
        };
        deploy("1");
        deploy("2");
        crashing = "";
        deploy("2");
        expect([...completions]).to.eql(["1 on 1", "2 on 2"]);
      });

    it("use up no attempts while their database is down, whereas a server restarts", () => {
      const c = operatedCluster(1);
      const restart = { condition: RestartCondition.RESTART_ON_FAILURE, delayMs: 5_000, maxAttempts: 2 };
      const dependent = { task: { restart }, dependsOn: [{ service: "db" }] };
      c.create("db", { task: { restart: { delayMs: HOUR } } });
      c.create("migrate", { ...dependent, serviceMode: ServiceMode.REPLICATED_JOB });
      c.create("web", dependent);
      c.settle();
      c.cluster.fate = () => "fail";
      c.settle(60_000);
      const failures = (name) => c.tasks(name).filter(({ status }) => status.state === TaskState.TASK_FAILED).length;
      expect([failures("migrate"), failures("web"), c.service("migrate").waitsFor]).to.eql([1, 3, "db to run"]);
      c.cluster.fate = ({ serviceName }) => (serviceName === "migrate" ? "complete" : "run");
      c.settle(HOUR);
      expect(c.tasks("migrate").map(({ status }) => status.state)).to.include(TaskState.TASK_COMPLETE);
    });

    it("can be forced in their present version while the update of their database is paused", () => {
      const { c } = setup();
      const change = (name, more) => {
        const { spec } = c.service(name);
        c.update(name, { ...spec, task: { ...spec.task, ...more } });
        c.settle();
      };
      change("db", { placement: { constraints: ["node.hostname==none"] } });
      change("migrate", { forceUpdate: 1 });
      expect(c.tasks("migrate").map(({ status }) => status.state)).to.eql(Array(2).fill(TaskState.TASK_COMPLETE));
    });

    it("succeed with the next deployment if their database was gone", () => {
      const { c, deploy, migration } = setup();
      c.run((tx) => ops.removeService(tx, c.ctx, { ref: "db" }));
      c.settle();
      c.update("migrate", { ...migration("2"), annotations: c.service("migrate").spec.annotations });
      c.settle();
      expect(deploy("2")).to.equal(2);
    });
  });
});
