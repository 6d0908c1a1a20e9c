import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import { WorkQueue } from "#control-plane/controllers/work-queue.ts";
import * as ops from "#control-plane/operations/index.ts";
import { rollbackWarnings } from "#control-plane/operations/services/rollback.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { orchestrate } from "#control-plane/orchestrator/orchestrate.ts";
import { DeployStackRequest, RolloutPhase } from "#proto/gen/control.ts";
import { FailureAction, NodeState, RestartCondition, ServiceMode, UpdateOrder, UpdateState } from "#proto/gen/types.ts";
import { wordFor } from "#proto/model/enum-word.ts";
import { rolloutOf, rotationRolloutOf } from "./progress.ts";

const ONCE = { condition: RestartCondition.RESTART_NONE };
const MIGRATIONS = {
  job: { serviceMode: ServiceMode.REPLICATED_JOB, restart: ONCE },
  service: { restart: ONCE },
  "service that is retried": { restart: { condition: RestartCondition.RESTART_ON_FAILURE, delayMs: 20_000 } },
};

/** Version 1 runs with the value "one". Migrations of the version "bad" fail, and so does all that has the value "wrong". */
const setup = (
  { serviceMode, restart, schedule },
  { order, signal, replicas = 3, web: settings, update, restart: webRestart, hasSeed, seed = "1" } = {},
) => {
  const c = operatedCluster(3);
  const values = new Map();
  const secretOf = ({ spec }) => values.get(spec.container.secrets[0]?.id);
  c.cluster.fate = (task) => {
    if (secretOf(task) === "wrong") return "reject";
    if (task.spec.container.env.version === "bad") return "fail";
    return task.serviceName === "web" ? "run" : "complete";
  };
  const migrationOf = (name, version, dependsOn) => {
    const container = { env: { version }, secrets: [{ name: "key", target: "key" }] };
    return c.specOf(name, { serviceMode, schedule, dependsOn, task: { container, restart } });
  };
  const deploy = (
    web,
    migration,
    { value, ms, more = [], parallelism = 1, secrets = [{ name: "key", target: "key", signal }] } = {},
  ) => {
    const services = [
      c.specOf("web", {
        replicas,
        update: { parallelism, monitorMs: 5_000, order, ...update },
        task: { container: { env: { version: web }, secrets }, restart: { delayMs: 20_000, ...webRestart } },
        dependsOn: [{ service: hasSeed ? "seed" : "migrate", completed: true }],
        ...settings,
      }),
      migrationOf("migrate", migration),
      ...(hasSeed ? [migrationOf("seed", web === "1" ? seed : web, [{ service: "migrate", completed: true }])] : []),
    ];
    const files = value ? [{ annotations: { name: "key" }, secret: true, data: Buffer.from(value) }] : more;
    c.run((tx) => finish(ops.deployStack(tx, c.ctx, DeployStackRequest.fromPartial({ name: "s", services, files }))));
    if (value) values.set(c.state.fileByName("secret", "key").id, value);
    c.settle(ms);
  };
  const rotate = (value, ms) => {
    const result = c.rotate("key", value);
    values.set(result.file.id, value);
    c.settle(ms);
    return result;
  };
  deploy("1", "1", { value: "one" });
  return {
    c,
    deploy,
    rotate,
    secretOf,
    /** Such as "1/one": the version and the value of each running task. */
    running: () => c.running("web").map((task) => `${task.spec.container.env.version}/${secretOf(task)}`),
    rollout: () => rolloutOf({ tx: c.state, service: c.service("web") }, c.tasks("web"), c.ctx.now),
    /** The phase of the rotation, and why it is paused. */
    rotation() {
      const { phase, message } = rotationRolloutOf(
        { tx: c.state, service: c.service("web") },
        c.tasks("web"),
        c.ctx.now,
      );
      return phase === RolloutPhase.ROLLOUT_PAUSED ? message : wordFor(RolloutPhase, phase).slice("ROLLOUT_".length);
    },
  };
};

const times = (count, text) => Array(count).fill(text);

for (const [kind, migration] of Object.entries(MIGRATIONS))
  describe(`a rotation beside a migration that is a ${kind}`, () => {
    for (const [what, version] of [
      ["a release", "2"],
      ["nothing", "1"],
    ])
      describe(`and has failed, while ${what} waits for it`, () => {
        const failed = (options) => {
          const stack = setup(migration, options);
          stack.deploy(version, "bad");
          return stack;
        };

        for (const [name, order, spared] of [
          ["stop-first", UpdateOrder.STOP_FIRST, 2],
          ["start-first", UpdateOrder.START_FIRST, 3],
        ]) {
          it(`gives each value to the version that runs, with ${name}`, () => {
            const { c, rotate, running, rotation } = failed({ order });
            rotate("two", 1_000);
            expect(running().filter((each) => each === "1/two")).to.have.length(1);
            expect(rotation()).to.equal("WORKING");
            c.settle();
            expect(running()).to.eql(times(3, "1/two"));
            expect(rotation()).to.equal("ARRIVED");
            rotate("three");
            expect(running()).to.eql(times(3, "1/three"));
          });

          it(`stops a wrong value at the first replica until it is corrected, with ${name}`, () => {
            const { rotate, running, rotation } = failed({ order });
            rotate("wrong", 600_000);
            expect(running()).to.eql(times(spared, "1/one"));
            expect(rotation()).to.equal("1 of 3 tasks failed");
            rotate("two");
            expect(running()).to.eql(times(3, "1/two"));
            expect(rotation()).to.equal("ARRIVED");
          });
        }

        it("continues when it is repeated", () => {
          const { c, rotate, running, secretOf } = failed();
          const { fate } = c.cluster;
          c.cluster.fate = (task) => (secretOf(task) === "one" ? fate(task) : "fail");
          rotate("two", 1_000);
          c.cluster.fate = fate;
          c.settle();
          expect(running().sort()).to.eql(["1/one", "1/one", "1/two"]);
          rotate("two");
          expect(running()).to.eql(times(3, "1/two"));
        });

        it("keeps the containers that take the value with a signal", () => {
          const { c, rotate, running } = failed({ signal: "HUP" });
          const ids = () => c.running("web").map(({ id }) => id);
          const before = ids();
          rotate("two");
          expect(running()).to.eql(times(3, "1/two"));
          expect(ids()).to.have.members(before);
        });

        it("yields to the release of a migration that works", () => {
          const { c, deploy, rotate, running } = failed();
          rotate("two", 1_000);
          deploy("3", "3");
          expect(running()).to.eql(times(3, "3/two"));
          expect(c.service("web").updateStatus.state).to.equal(UpdateState.UPDATE_COMPLETED);
          expect(c.service("web").rotation).to.equal(undefined);
        });
      });

    it("does not run it, and tries a value in one replica first, whatever the update settings are", () => {
      const update = { parallelism: 0, failureAction: FailureAction.FAILURE_CONTINUE };
      const { c, rotate, running } = setup(migration, { update });
      const runs = c.tasks("migrate");
      rotate("wrong", 600_000);
      expect(running()).to.eql(times(2, "1/one"));
      rotate("two", 8_000);
      expect([running(), c.tasks("migrate")]).to.eql([times(3, "1/two"), runs]);
    });
  });

describe("a rotation while a release waits for a failed migration", () => {
  it("says what it does, and leaves the release waiting", () => {
    const { deploy, rotate, rollout } = setup(MIGRATIONS.job);
    deploy("2", "bad");
    expect(rotate("two").warnings).to.eql([
      "a rotation does not run migration migrate. If it must run: tsctl service update --force migrate",
    ]);
    expect(rollout().phase).to.equal(RolloutPhase.ROLLOUT_BLOCKED);
  });

  it("reaches the version that runs if the release drops the secret", () => {
    const { c, deploy, rotate, running } = setup(MIGRATIONS.job);
    deploy("2", "bad", { secrets: [] });
    expect(rotate("two").userIds).to.include(c.service("web").id);
    expect(running()).to.eql(times(3, "1/two"));
  });

  it("reaches all of many replicas", () => {
    const { deploy, rotate, running } = setup(MIGRATIONS.job, { replicas: 20 });
    deploy("2", "bad");
    rotate("two", 120_000);
    expect(running()).to.eql(times(20, "1/two"));
  });

  it("passes a replica in which an earlier release has failed", () => {
    const { deploy, rotate, running } = setup(MIGRATIONS.job);
    deploy("bad", "1");
    deploy("3", "bad");
    rotate("two");
    expect(running()).to.eql(times(2, "1/two"));
  });

  it("takes no further replica with each wrong value", () => {
    const { deploy, rotate, running } = setup(MIGRATIONS.job);
    deploy("2", "bad");
    for (const value of times(3, "wrong")) rotate(value);
    expect(running()).to.eql(times(2, "1/one"));
  });

  it("starts a replica again that has given up with a wrong value", () => {
    const { deploy, rotate, running } = setup(MIGRATIONS.job, { replicas: 1, restart: { maxAttempts: 1 } });
    deploy("2", "bad");
    rotate("wrong", 600_000);
    rotate("two");
    expect(running()).to.eql(["1/two"]);
  });

  it("reaches the task of a global service when its node returns", () => {
    const { c, deploy, rotate, running } = setup(MIGRATIONS.job, {
      replicas: 0,
      web: { serviceMode: ServiceMode.GLOBAL },
    });
    const setState = (state) => c.changeNode("n3", (node) => ({ ...node, status: { ...node.status, state } }));
    deploy("2", "bad");
    setState(NodeState.NODE_DOWN);
    rotate("two");
    setState(NodeState.NODE_READY);
    c.settle();
    expect(running()).to.eql(times(3, "1/two"));
  });

  it("has the pace of the version that runs", () => {
    const { deploy, rotate, running } = setup(MIGRATIONS.job);
    deploy("2", "bad", { parallelism: 0 });
    rotate("wrong");
    expect(running()).to.eql(times(2, "1/one"));
  });

  it("keeps the deadline's rollback from spreading a wrong value", () => {
    const update = { deadlineMs: 300_000, failureAction: FailureAction.FAILURE_ROLLBACK };
    const { deploy, rotate, running } = setup(MIGRATIONS.job, { update });
    deploy("2", "bad");
    rotate("wrong", 900_000);
    expect(running()).to.eql(times(2, "1/one"));
  });

  it("is neither undone nor spread by a rollback, which says so", () => {
    const { c, deploy, rotate, running } = setup(MIGRATIONS.job);
    deploy("2", "bad");
    rotate("wrong");
    expect(rollbackWarnings(c.state, c.service("web")).join()).to.contain("tsctl secret rotate key FILE");
    c.rollBack("web");
    c.settle(600_000);
    expect(running()).to.eql(times(2, "1/one"));
  });

  it("pauses at the deadline if a new task does not get healthy", () => {
    const { c, deploy, rotate, rotation } = setup(MIGRATIONS.job, { update: { deadlineMs: 120_000 } });
    deploy("2", "bad");
    const { fate } = c.cluster;
    c.cluster.fate = (task) => (task.createReason.code === "secret" ? "hang" : fate(task));
    rotate("two", 600_000);
    expect(rotation()).to.equal("no progress for 2m, because web.1 does not run yet");
  });

  it("pauses at the deadline again if it is repeated", () => {
    const { c, deploy, rotate, rotation } = setup(MIGRATIONS.job, { update: { deadlineMs: 120_000 } });
    deploy("2", "bad");
    const { fate } = c.cluster;
    c.cluster.fate = (task) => (task.createReason.code === "secret" ? "hang" : fate(task));
    for (const value of times(2, "two")) rotate(value, 600_000);
    expect(rotation()).to.equal("no progress for 2m, because web.1 does not run yet");
  });

  it("pauses again if a wrong value is repeated for the only replica", () => {
    const { c, deploy, rotate, rotation } = setup(MIGRATIONS.job, { replicas: 1 });
    deploy("2", "bad");
    rotate("wrong", 65_000);
    rotate("wrong", 1_000);
    expect(rotation()).to.equal("WORKING");
    c.settle(600_000);
    expect(rotation()).to.equal("1 of 1 tasks failed");
  });

  it("is no longer paused if it was corrected without replicas", () => {
    const { c, deploy, rotate, running, rotation } = setup(MIGRATIONS.job);
    const scale = (replicas) => {
      c.update("web", { ...c.service("web").spec, replicas });
      c.settle();
    };
    deploy("2", "bad");
    rotate("wrong");
    scale(0);
    rotate("two");
    scale(3);
    expect(running()).to.eql(times(3, "1/two"));
    expect(rotation()).to.equal("ARRIVED");
  });

  it("runs no former version of a migration that waits itself", () => {
    const { c, deploy, rotate } = setup(MIGRATIONS.service, { hasSeed: true, seed: "bad" });
    deploy("2", "bad");
    const before = c.tasks("seed").map(({ id }) => id);
    rotate("two");
    expect(c.tasks("seed").map(({ id }) => id)).to.have.members(before);
  });

  it("leaves the release waiting if the orchestrator omits idle slots", () => {
    const update = { monitorMs: 30_000 };
    const { c, deploy, rotate } = setup(MIGRATIONS.job, { update });
    update.monitorMs = 5_000;
    deploy("2", "1", { ms: 1_000 });
    deploy("2", "bad");
    const queue = new WorkQueue();
    const waits = new Set();
    const decide = () => {
      queue.next(c.state, c.ctx.now);
      const tx = c.state.begin();
      orchestrate(tx, c.ctx, "all", undefined, undefined, queue.idleSlots);
      waits.add(tx.get("service", c.service("web").id).waitsFor);
    };
    c.state.watch((batch) => {
      queue.stateChanged(batch);
      decide();
    });
    rotate("two", 0);
    for (let second = 0; second < 200; second++) {
      c.settle(1_000);
      decide();
    }
    expect([...waits])
      .to.include("migrate, which has failed")
      .and.not.include("");
  });

  it("is kept by a rollback after a deployment has brought another value", () => {
    const { c, deploy, rotate, running } = setup(MIGRATIONS.job);
    deploy("2", "bad");
    rotate("two");
    deploy("2", "bad", { value: "three" });
    c.rollBack("web");
    c.settle();
    expect(running()).to.eql(times(3, "1/two"));
  });
});

describe("a rotation", () => {
  const slowly = { update: { delayMs: 30_000 } };

  it("passes a completed migration that waits for a failed one", () => {
    const { deploy, rotate, running } = setup(MIGRATIONS.job, { hasSeed: true });
    deploy("1", "bad");
    rotate("two");
    expect(running()).to.eql(times(3, "1/two"));
  });

  it("goes on if a release with a failing migration overtakes it", () => {
    const { deploy, rotate, running } = setup(MIGRATIONS.job, slowly);
    rotate("two", 1_000);
    deploy("2", "bad", { ms: 600_000 });
    expect(running()).to.eql(times(3, "1/two"));
  });

  it("that has paused is continued by the same deployment, but not by scaling", () => {
    const { c, deploy, rotate, running, rollout, secretOf } = setup(MIGRATIONS.job);
    const { fate } = c.cluster;
    c.cluster.fate = (task) => (secretOf(task) === "two" ? "reject" : fate(task));
    rotate("two", 1_000);
    c.cluster.fate = fate;
    c.update("web", { ...c.service("web").spec, replicas: 4 });
    c.settle();
    expect([running().sort(), rollout().phase]).to.eql([
      ["1/one", "1/one", "1/two", "1/two"],
      RolloutPhase.ROLLOUT_PAUSED,
    ]);
    deploy("1", "1");
    expect([running(), rollout().phase]).to.eql([times(3, "1/two"), RolloutPhase.ROLLOUT_ARRIVED]);
  });

  it("goes on after a bad release that has overtaken it was rolled back", () => {
    const update = { ...slowly.update, failureAction: FailureAction.FAILURE_ROLLBACK };
    const { deploy, rotate, running, rotation } = setup(MIGRATIONS.job, { update });
    rotate("two", 1_000);
    deploy("bad", "1", { ms: 600_000 });
    expect([running(), rotation()]).to.eql([times(3, "1/two"), "ARRIVED"]);
  });

  it("restarts a task whose new constraints alone would not replace it", () => {
    const { c, rotate, running } = setup(MIGRATIONS.job, slowly);
    const before = c.running("web").map(({ id }) => id);
    rotate("two", 1_000);
    const { spec } = c.service("web");
    c.update("web", { ...spec, task: { ...spec.task, placement: { constraints: ["node.id!=none"] } } });
    c.settle(600_000);
    expect(running()).to.eql(times(3, "1/two"));
    expect(c.running("web").filter(({ id }) => before.includes(id))).to.eql([]);
  });

  it("looks at few replicas in each step", () => {
    const { c, rotate } = setup(MIGRATIONS.job, { replicas: 40, ...slowly });
    const queue = new WorkQueue();
    c.state.watch((batch) => queue.stateChanged(batch));
    rotate("two", 100_000);
    orchestrate(c.state.begin(), c.ctx, "all", undefined, undefined, queue.idleSlots);
    expect(queue.idleSlots.select(c.state.begin(), c.service("web").id).size).to.be.above(35);
  });
});

describe("a value that a deployment with a failing migration brings", () => {
  const slowly = { update: { delayMs: 30_000 } };
  const ms = 600_000;

  for (const value of ["three", "wrong"]) {
    it(`reaches no replica after a rotation that a release had overtaken, as "${value}"`, () => {
      const { c, deploy, rotate, running } = setup(MIGRATIONS.job, slowly);
      rotate("two", 1_000);
      deploy("2", "bad", { ms });
      deploy("3", "bad", { value, ms });
      expect(running()).to.eql(times(3, "1/two"));
      c.rollBack("web");
      c.settle(ms);
      expect(running()).to.eql(times(3, "1/two"));
    });

    it(`reaches no replica after a rotation beside an earlier failure, as "${value}"`, () => {
      const { deploy, rotate, running } = setup(MIGRATIONS.job, slowly);
      deploy("1", "bad");
      rotate("two", ms);
      deploy("3", "bad", { value, ms });
      expect(running()).to.eql(times(3, "1/two"));
    });

    for (const waits of [false, true])
      it(`reaches no replica during a rotation${waits ? " beside a waiting release" : ""}, as "${value}"`, () => {
        const update = { ...slowly.update, deadlineMs: 300_000, failureAction: FailureAction.FAILURE_ROLLBACK };
        const { deploy, rotate, running, rotation } = setup(MIGRATIONS.job, { update });
        if (waits) deploy("2", "bad");
        rotate("two", 1_000);
        deploy("3", "bad", { value, ms });
        expect([running(), rotation()]).to.eql([times(3, "1/two"), "ARRIVED"]);
        rotate("four", ms);
        expect(running()).to.eql(times(3, "1/four"));
      });

    it(`reaches no replica with the rotation of another secret, as "${value}"`, () => {
      const { c, deploy, rotate, running, rotation } = setup(MIGRATIONS.job, slowly);
      const spec = { annotations: { name: "other" }, secret: true, data: Buffer.from("a") };
      c.run((tx) => ops.createFile(tx, c.ctx, { spec }));
      const secrets = ["key", "other"].map((name) => ({ name, target: name }));
      deploy("1", "1", { secrets, ms });
      deploy("2", "bad", { secrets });
      rotate("two", 1_000);
      deploy("3", "bad", { secrets, value, ms: 1_000 });
      c.rotate("other", "b");
      c.settle(ms);
      expect([running(), rotation()]).to.eql([times(3, "1/two"), "ARRIVED"]);
    });
  }

  it("reaches no replica with a signal until the migration works", () => {
    const { c, deploy, running } = setup(MIGRATIONS.job, { signal: "HUP" });
    const ids = () => c.running("web").map(({ id }) => id);
    const before = ids();
    deploy("1", "bad", { value: "two" });
    expect(running()).to.eql(times(3, "1/one"));
    deploy("1", "2");
    expect(running()).to.eql(times(3, "1/two"));
    expect(ids()).to.have.members(before);
  });

  it("reaches no replica with a signal after the deadline has paused its update", () => {
    const { c, deploy, running } = setup(MIGRATIONS.job, { signal: "HUP", update: { deadlineMs: 120_000 } });
    const { fate } = c.cluster;
    c.cluster.fate = (task) => (task.serviceName === "web" ? fate(task) : "run");
    deploy("1", "2", { value: "two", ms: 300_000 });
    c.cluster.fate = fate;
    c.settle();
    expect(running()).to.eql(times(3, "1/one"));
    deploy("1", "2", { value: "two" });
    expect(running()).to.eql(times(3, "1/two"));
  });

  it("reaches all replicas with a signal in the end if the orchestrator omits idle slots", () => {
    const { c, deploy } = setup(MIGRATIONS.job, { signal: "HUP" });
    const { idleSlots } = new WorkQueue();
    const adopting = () => {
      const tx = c.state.begin();
      orchestrate(tx, c.ctx, "all", undefined, undefined, idleSlots);
      return [...tx.writtenTasksOf(c.service("web").id)];
    };
    deploy("1", "bad", { value: "two" });
    expect([adopting(), adopting()]).to.eql([[], []]);
    c.run((tx) =>
      tx.put("service", { ...c.service("migrate"), spec: c.service("migrate").previousSpec, specVersion: 1 }),
    );
    expect(adopting()).to.have.length(3);
  });

  it("reaches no replica that has the value of an unfinished deployment", () => {
    const { deploy, running } = setup(MIGRATIONS.job, slowly);
    deploy("2", "2", { value: "two", ms: 40_000 });
    const before = running();
    deploy("3", "bad", { value: "three", ms });
    expect(running()).to.have.members(before);
  });
});

describe("a rotation with a signal beside a failed migration", () => {
  const answer = (c, error) =>
    c.run((tx) => {
      for (const task of c.running("web")) {
        const files = { specVersion: task.specVersion, secretIds: [task.spec.container.secrets[0].id], error };
        tx.put("task", { ...task, status: { ...task.status, files } });
      }
    });

  for (const version of ["1", "2"])
    for (const [error, phase] of [
      ["", "ARRIVED"],
      ["no space left on device", "FAILED"],
    ])
      it(`waits for the answer "${error}" of the agents, with version ${version} deployed`, () => {
        const { c, deploy, rotate, rotation, rollout } = setup(MIGRATIONS.job, { signal: "HUP" });
        deploy(version, "bad");
        answer(c, "");
        rotate("two");
        expect(rotation()).to.equal("WORKING");
        if (version === "1") expect(rollout().phase).to.equal(RolloutPhase.ROLLOUT_WORKING);
        answer(c, error);
        c.settle();
        expect(rotation()).to.equal(phase);
      });

  it("does not wait for an optional one that is retried", () => {
    const web = { dependsOn: [{ service: "migrate", completed: true, optional: true }] };
    const { deploy, rotate, running } = setup(MIGRATIONS["service that is retried"], { signal: "HUP", web });
    deploy("1", "bad");
    rotate("two");
    expect(running()).to.eql(times(3, "1/two"));
  });
});

describe("a rotation with a signal beside a job with a schedule", () => {
  it("does not wait for it", () => {
    const { rotate, running } = setup({ ...MIGRATIONS.job, schedule: { cron: "* * * * *" } }, { signal: "HUP" });
    for (const value of ["two", "three", "four"]) {
      rotate(value, 600_000);
      expect(running()).to.eql(times(3, `1/${value}`));
    }
  });
});

describe("a rollback of all replicas at once", () => {
  const update = { deadlineMs: 300_000, failureAction: FailureAction.FAILURE_ROLLBACK };
  const options = { update, web: { rollback: { parallelism: 0, monitorMs: 5_000 } } };

  it("spreads no rotated value with which tasks do not get healthy", () => {
    const { c, deploy, rotate, running, secretOf } = setup(MIGRATIONS.job, options);
    const { fate } = c.cluster;
    c.cluster.fate = (task) => (task.serviceName === "web" && secretOf(task) === "two" ? "hang" : fate(task));
    deploy("2", "bad");
    rotate("two", 1_200_000);
    expect(running()).to.eql(times(2, "1/one"));
  });

  for (const waits of [false, true])
    it(`spreads no value whose rotation had paused${waits ? " beside a failed migration" : ""}`, () => {
      const { c, deploy, rotate, running, secretOf } = setup(MIGRATIONS.job, options);
      const { fate } = c.cluster;
      c.cluster.fate = (task) => (task.serviceName === "web" && secretOf(task) === "two" ? "reject" : fate(task));
      if (waits) deploy("2", "bad");
      rotate("two", 60_000);
      deploy("2", "3", { ms: 600_000 });
      expect(running()).to.eql(times(2, "1/one"));
      rotate("three");
      expect(running()).to.eql(times(3, "1/three"));
    });

  it("spreads no wrong rotated value that a deployment has since replaced", () => {
    const { c, deploy, rotate, running } = setup(MIGRATIONS.job, { web: options.web });
    deploy("2", "bad");
    rotate("wrong");
    deploy("3", "bad", { value: "three" });
    c.rollBack("web");
    c.settle(600_000);
    expect(running()).to.eql(times(2, "1/one"));
  });

  it("is not slowed by an unfinished rotation whose value has worked", () => {
    const web = { rollback: { parallelism: 0, monitorMs: 120_000 } };
    const { c, deploy, rotate, running } = setup(MIGRATIONS.job, { replicas: 6, update: { delayMs: 30_000 }, web });
    deploy("2", "1", { ms: 600_000 });
    rotate("two", 70_000);
    c.rollBack("web");
    c.settle(10_000);
    expect(running()).to.eql(times(6, "1/two"));
  });

  it("gives the other replicas a rotated value together when it has worked in one", () => {
    const { c, deploy, rotate, running } = setup(MIGRATIONS.job, { ...options, replicas: 6 });
    rotate("two", 1_000);
    deploy("bad", "1", { ms: 15_000 });
    expect(running()).to.eql(times(6, "1/two"));
    expect(c.service("web").updateStatus.state).to.equal(UpdateState.UPDATE_ROLLBACK_COMPLETED);
  });
});

describe("a server whose task has once exited with 0", () => {
  it("is restarted although its migration has failed", () => {
    const { c, deploy, running } = setup(MIGRATIONS.job, {
      restart: { condition: RestartCondition.RESTART_ON_FAILURE },
    });
    const { fate } = c.cluster;
    const end = (tasks, how) => {
      c.cluster.fate = (task) => (tasks.some(({ id }) => id === task.id) ? how : fate(task));
      c.settle();
    };
    end(c.running("web").slice(0, 1), "complete");
    deploy("2", "1");
    deploy("2", "bad");
    end(c.running("web"), "fail");
    expect(running()).to.eql(times(3, "2/one"));
  });
});
