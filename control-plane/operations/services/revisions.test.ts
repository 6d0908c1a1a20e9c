import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import { runInService } from "#control-plane/operations/container/run-in-service.ts";
import * as ops from "#control-plane/operations/index.ts";
import { deleteRetiredFiles } from "#control-plane/operations/secrets/files.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { rolloutOf } from "#control-plane/orchestrator/rollout/progress.ts";
import { DeployStackRequest, RolloutPhase, RunInServiceRequest } from "#proto/gen/control.ts";
import {
  FailureAction,
  NodeState,
  RestartCondition,
  ServiceMode,
  SharedFileSpec,
  TaskState,
} from "#proto/gen/types.ts";
import { updateState } from "#proto/model/service.ts";
import { promoteService } from "./traffic.ts";

const CANARY = { canary: { sharePercent: 0, forMs: 30_000, maxErrorsPercent: 1, promote: "manual" } };
const ROLLS_BACK = { update: { failureAction: FailureAction.FAILURE_ROLLBACK, parallelism: 1, monitorMs: 5_000 } };

describe("the stable revision of a service", () => {
  let c: ReturnType<typeof operatedCluster>;
  const secretOf = ({ container }) => String(c.state.get("file", container.secrets[0].id).spec.data);
  const textOf = ({ spec, isCanary }) => `${isCanary ? "canary " : ""}${spec.container.env.version} ${secretOf(spec)}`;
  const seen = (name = "web") => {
    c.settle();
    c.run(deleteRetiredFiles);
    return c.running(name).map(textOf).sort().join(", ");
  };
  const deploy = (version, value, web = {}, others = {}) => {
    const container = { env: { version }, secrets: [{ name: "key", target: "key" }] };
    const services = Object.entries({ web, ...others }).map(([name, more]) =>
      c.specOf(name, { ...more, task: { ...more.task, container } }),
    );
    const files = [{ annotations: { name: "key" }, secret: true, data: Buffer.from(value) }];
    c.run((tx) => finish(ops.deployStack(tx, c.ctx, DeployStackRequest.fromPartial({ name: "s", services, files }))));
    return seen();
  };
  const scale = (replicas) => {
    c.update("web", { ...c.service("web").spec, replicas });
    return seen();
  };
  const undo = (...names) => {
    const services = Object.fromEntries(names.map(c.service).map(({ id, specVersion }) => [id, specVersion]));
    return c.run((tx) => finish(ops.rollBackStack(tx, c.ctx, { networks: [], services }))).warnings;
  };
  const crash = () => {
    const task = c.running("web").find(({ isCanary }) => !isCanary);
    c.run((tx) => tx.put("task", { ...task, status: { ...task.status, state: TaskState.TASK_FAILED } }));
    return seen();
  };
  const run = (more) =>
    textOf(
      c.run((tx) => runInService(tx, c.ctx, RunInServiceRequest.fromPartial({ service: "web", args: ["x"], ...more }))),
    );
  const state = () => updateState(c.service("web"));
  const ids = () => c.running("web").map(({ id }) => id);

  beforeEach(() => {
    c = operatedCluster(2);
    c.cluster.fate = (task) => (task.serviceName === "web" && /bad|typo/.test(textOf(task)) ? "fail" : "run");
  });

  describe("after scaling to 0", () => {
    it("returns, and the canary still waits for its promotion", () => {
      deploy("1", "a", CANARY);
      deploy("2", "b", CANARY);
      expect(scale(0)).to.equal("");
      const { phase } = rolloutOf({ tx: c.state, service: c.service("web") }, c.tasks("web"), c.ctx.now);
      expect(phase).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
      expect(scale(1)).to.equal("1 a, canary 2 b");
      c.run((tx) => promoteService(tx, c.ctx, c.service("web")));
      expect(seen()).to.equal("2 b");
    });

    for (const replicas of [0, 1])
      it(`returns if a rejected release is deployed again with ${replicas} replicas`, () => {
        deploy("1", "a", CANARY);
        deploy("2", "a", CANARY);
        c.rollBack("web");
        scale(0);
        c.rotate("key", "b");
        seen();
        deploy("2", "b", { ...CANARY, replicas });
        expect(scale(1)).to.equal("1 b, canary 2 b");
        c.rollBack("web");
        expect(seen()).to.equal("1 b");
      });

    it("yields at once to a release that is new, or was promoted before", () => {
      deploy("1", "a", CANARY);
      deploy("2", "a", CANARY);
      c.run((tx) => promoteService(tx, c.ctx, c.service("web")));
      expect([seen(), scale(0), deploy("3", "a", CANARY)]).to.eql(["2 a", "", "3 a"]);
      expect([scale(0), deploy("2", "a", CANARY)]).to.eql(["", "2 a"]);
    });

    it("returns if only the order of a rejected release's variables has changed", () => {
      const withEnv = (env) => {
        const { spec } = c.service("web");
        c.update("web", { ...spec, replicas: 1, task: { ...spec.task, container: { ...spec.task.container, env } } });
        return seen();
      };
      deploy("1", "a", CANARY);
      withEnv({ version: "2", a: "1" });
      c.rollBack("web");
      scale(0);
      expect(withEnv({ a: "1", version: "2" })).to.equal("1 a, canary 2 a");
    });

    it("yields at once to a release that was stable before or after its canary", () => {
      deploy("1", "a", CANARY);
      const { spec } = c.service("web");
      c.update("web", { ...spec, task: { ...spec.task, forceUpdate: 1 } });
      seen();
      for (const version of ["2", "3"]) deploy(version, "a", CANARY);
      deploy("2", "a");
      for (const version of ["1", "2"]) expect([scale(0), deploy(version, "a", CANARY)]).to.eql(["", `${version} a`]);
    });

    it("returns, and a paused update stays paused", () => {
      deploy("1", "a");
      deploy("bad", "a");
      expect([scale(0), scale(0), scale(2), state()]).to.eql(["", "", "1 a, 1 a", "paused"]);
    });

    for (const [version, settings, result] of [
      ["2", CANARY, "1 b, canary 2 b"],
      ["bad", {}, "1 b"],
    ])
      it(`returns instead of release ${version} although a secret was rotated meanwhile`, () => {
        deploy("1", "a", settings);
        deploy(version, "a", settings);
        scale(0);
        c.rotate("key", "b");
        expect([seen(), scale(1)]).to.eql(["", result]);
      });

    it("returns when an update that was in progress goes on, and fails", () => {
      deploy("1", "a", ROLLS_BACK);
      const { fate } = c.cluster;
      c.cluster.fate = () => "hang";
      deploy("bad", "a", ROLLS_BACK);
      scale(0);
      c.cluster.fate = fate;
      expect([scale(1), state()]).to.eql(["1 a", "rollback_completed"]);
    });

    it("returns if the canary had not even begun", () => {
      deploy("1", "a", CANARY);
      const { spec } = c.service("web");
      c.update("web", {
        ...spec,
        task: { ...spec.task, container: { ...spec.task.container, env: { version: "2" } } },
      });
      expect([scale(0), scale(1)]).to.eql(["", "1 a, canary 2 a"]);
    });

    for (const hasServed of [true, false])
      it(`${hasServed ? "returns" : "does not start for the first time"} after a migration has failed`, () => {
        const web = { dependsOn: [{ service: "migrate", completed: true }] };
        const migrate = { task: { restart: { condition: RestartCondition.RESTART_NONE } } };
        const ends = (task) => (hasServed && textOf(task) === "1 a" ? "complete" : "fail");
        c.cluster.fate = (task) => (task.serviceName === "web" ? "run" : ends(task));
        for (const version of ["1", "2"]) deploy(version, "a", web, { migrate });
        expect([scale(0), scale(1)]).to.eql(["", hasServed ? "1 a" : ""]);
      });

    it("stays stable if a failed update is forced meanwhile", () => {
      deploy("1", "a");
      deploy("bad", "a");
      scale(0);
      const { spec } = c.service("web");
      c.update("web", { ...spec, task: { ...spec.task, forceUpdate: 1 } });
      expect([seen(), scale(1), state(), scale(2)]).to.eql(["", "", "paused", "1 a"]);
    });

    it("does not return if it is a migration", () => {
      const once = { task: { restart: { condition: RestartCondition.RESTART_NONE } } };
      c.cluster.fate = (task) => (textOf(task) === "1 a" ? "complete" : "fail");
      deploy("1", "a", once);
      deploy("2", "a", once);
      scale(0);
      scale(1);
      expect(c.tasks("web").map(textOf)).to.eql(["2 a"]);
    });
  });

  it("is what new replicas get when no task has it any more", () => {
    deploy("1", "a");
    expect([deploy("bad", "a"), deploy("bad too", "a"), scale(2)]).to.eql(["", "", "1 a"]);
  });

  for (const [kind, migrate] of Object.entries({
    job: { serviceMode: ServiceMode.REPLICATED_JOB, task: { restart: { maxAttempts: 1 } } },
    "one-off service": { task: { restart: { condition: RestartCondition.RESTART_NONE } } },
  }))
    describe(`after a rollback of its ${kind}`, () => {
      const web = { dependsOn: [{ service: "migrate", completed: true }] };
      const migrations = (end) => {
        c.cluster.fate = (task) => (task.serviceName !== "web" ? end : /bad/.test(textOf(task)) ? "fail" : "run");
      };
      const forgetFirstRun = () => {
        for (const { id, specVersion } of c.tasks("migrate"))
          if (specVersion === 1) c.run((tx) => tx.delete("task", id));
      };
      const rolledBack = (first, again, meanwhile = () => {}) => {
        migrations(first);
        for (const version of ["1", "bad"]) deploy(version, "a", web, { migrate });
        meanwhile();
        migrations(again);
        forgetFirstRun();
        for (const name of ["web", "migrate"]) c.rollBack(name);
        return seen();
      };

      for (const [title, rollBack] of Object.entries({
        "by hand": () => ["web", "migrate"].forEach(c.rollBack),
        "with its deployment": () => undo("web", "migrate"),
      }))
        it(`comes back ${title}, and neither that nor a rotation runs the migration`, () => {
          migrations("complete");
          for (const version of ["1", "bad"]) deploy(version, "a", web, { migrate });
          forgetFirstRun();
          const runs = c.tasks("migrate").map(({ id }) => id);
          rollBack();
          expect(seen()).to.equal("1 a");
          expect(c.rotate("key", "b").warnings.join()).to.include("tsctl service update --force migrate");
          expect([seen(), c.tasks("migrate").map(({ id }) => id)]).to.eql(["1 b", runs]);
        });

      it("starts from 0 if a rotation came before the rollback", () => {
        rolledBack("complete", "fail", () => [c.rotate("key", "b"), seen()]);
        expect([scale(0), scale(1)]).to.eql(["", "1 b"]);
      });

      it("runs its scheduled job, but no service that the failed release has added", () => {
        const report = { ...web, serviceMode: ServiceMode.REPLICATED_JOB, schedule: { cron: "* * * * *" } };
        migrations("complete");
        deploy("1", "a", web, { migrate, report });
        c.settle(120_000);
        c.cluster.fate = ({ serviceName }) => ({ migrate: "fail", report: "complete" })[serviceName] ?? "run";
        deploy("2", "a", web, { migrate, report, added: web });
        forgetFirstRun();
        expect(undo("web", "migrate", "report").join()).to.include("does not run migration migrate");
        c.settle(180_000);
        expect([seen(), seen("added"), c.service("report").waitsFor]).to.eql(["1 a", "", ""]);
      });

      it("starts from 0 and takes rotations", () => {
        expect([rolledBack("complete", "fail"), scale(0), scale(1)]).to.eql(["1 a", "", "1 a"]);
        for (const value of ["b", "c"]) {
          c.rotate("key", value);
          expect(seen()).to.equal(`1 ${value}`);
        }
        expect(deploy("2", "c", web, { migrate })).to.equal("1 c");
      });

      it("does not start if that has never completed", () => {
        expect([rolledBack("fail", "fail"), scale(0), scale(1)]).to.eql(["", "", ""]);
      });
    });

  it("gets a removed secret back, but its stack does not take that over", () => {
    deploy("1", "a", CANARY);
    const { spec } = c.service("web");
    c.update("web", { ...spec, task: { ...spec.task, container: { ...spec.task.container, secrets: [] } } });
    c.run((tx) => ops.removeFile(tx, { kind: "secret", ref: "key" }));
    const lacking = () => rolloutOf({ tx: c.state, service: c.service("web") }, c.tasks("web"), 0).removedSecret;
    c.cluster.fate = () => "run";
    c.settle();
    expect(lacking()).to.equal("key");
    const again = SharedFileSpec.fromPartial({ annotations: { name: "key" }, secret: true, data: Buffer.from("b") });
    c.run((tx) => ops.createFile(tx, c.ctx, { spec: again }));
    expect(lacking()).to.equal(undefined);
    c.rollBack("web");
    expect([seen(), c.state.fileByName("secret", "key").spec.annotations.labels]).to.eql(["1 b", {}]);
  });

  it("is what service run gets, unless it asks for the candidate", () => {
    deploy("1", "a", CANARY);
    deploy("2", "b", CANARY);
    expect([run(), run({ candidate: true })]).to.eql(["1 a", "2 b"]);
  });

  describe("with a secret that a deployment has replaced", () => {
    it("comes back automatically, and stays through restarts and further attempts", () => {
      deploy("1", "a", ROLLS_BACK);
      deploy("2", "a", ROLLS_BACK);
      expect([deploy("2", "typo", ROLLS_BACK), state(), crash()]).to.eql(["2 a", "rollback_completed", "2 a"]);
      expect([deploy("2", "typo", ROLLS_BACK), deploy("3", "another typo", ROLLS_BACK)]).to.eql(["2 a", "2 a"]);
      const before = ids();
      expect([deploy("2", "a", ROLLS_BACK), ids()]).to.eql(["2 a", before]);
    });

    it("comes back when the deployment is undone, except where the new value is stable", () => {
      const others = { db: {}, job: { serviceMode: ServiceMode.REPLICATED_JOB } };
      deploy("1", "a", {}, others);
      deploy("2", "a", {}, others);
      deploy("2", "typo", {}, others);
      expect(undo("web", "db", "job").join()).to.match(/^the rollback of db keeps the present value/);
      expect([seen(), seen("db"), secretOf(c.service("job").spec.task)]).to.eql(["2 a", "2 typo", "a"]);
    });

    it("keeps its replicas when a canary fails", () => {
      deploy("1", "a", CANARY);
      const before = ids();
      expect([deploy("bad", "b", CANARY), state(), ids()]).to.eql(["1 a", "rollback_completed", before]);
    });

    it("keeps the value in a replica that is restarted during a canary", () => {
      deploy("1", "a", CANARY);
      deploy("2", "b", CANARY);
      expect(crash()).to.equal("1 a, canary 2 b");
    });

    it("loses the value once the candidate is stable", () => {
      deploy("1", "a");
      deploy("2", "b");
      c.rollBack("web");
      expect(seen()).to.equal("1 b");
    });

    for (const value of ["b", "c"])
      it(`loses the value for good with a rotation to ${value}`, () => {
        deploy("1", "a", CANARY);
        deploy("2", "b", CANARY);
        c.rotate("key", value);
        c.rollBack("web");
        expect([seen(), deploy("1", "a", CANARY)]).to.eql([`1 ${value}`, `1 ${value}`]);
      });
  });

  it("loses one replica to a wrong value during a canary, and keeps the others when the rotation is taken back", () => {
    const settings = { ...CANARY, replicas: 3 };
    for (const version of ["1", "2"]) deploy(version, "a", settings);
    c.rotate("key", "typo");
    expect(seen()).to.equal("1 a, 1 a");
    const before = ids();
    c.rotate("key", "a");
    expect(seen()).to.equal("1 a, 1 a, 1 a");
    expect(ids()).to.include.members(before);
  });

  it("stays if a task that had missed it fails later", () => {
    const settings = { ...ROLLS_BACK, replicas: 0, serviceMode: ServiceMode.GLOBAL };
    const setState = (state) => c.changeNode("n2", (node) => ({ ...node, status: { ...node.status, state } }));
    deploy("1", "a", settings);
    setState(NodeState.NODE_DOWN);
    deploy("2", "a", settings);
    c.cluster.fate = (task) => (task.nodeId === "n2" && textOf(task) === "2 a" ? "fail" : "run");
    setState(NodeState.NODE_READY);
    expect([seen(), state()]).to.eql(["2 a", "paused"]);
  });

  it("is a server again after a release of it has exited with 0", () => {
    const settings = { task: { restart: { condition: RestartCondition.RESTART_ON_FAILURE } } };
    c.cluster.fate = (task) => (textOf(task) === "2 a" ? "complete" : "run");
    for (const version of ["1", "2"]) deploy(version, "a", settings);
    c.rollBack("web");
    expect(seen()).to.equal("1 a");
  });

  it("runs no earlier migration if that is rolled back automatically", () => {
    const settings = { ...ROLLS_BACK, task: { restart: { condition: RestartCondition.RESTART_NONE } } };
    c.cluster.fate = (task) => (textOf(task) === "1 a" ? "complete" : "fail");
    deploy("1", "a", settings);
    const [first] = c.tasks("web");
    deploy("2", "a", settings);
    expect(
      c
        .tasks("web")
        .filter((task) => task.id !== first.id)
        .map(textOf),
    ).to.eql(["2 a"]);
    const { phase } = rolloutOf({ tx: c.state, service: c.service("web") }, c.tasks("web"), c.ctx.now);
    expect(phase).to.equal(RolloutPhase.ROLLOUT_ROLLED_BACK);
  });
});
