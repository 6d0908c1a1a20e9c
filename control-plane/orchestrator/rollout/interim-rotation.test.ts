import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import { WorkQueue } from "#control-plane/controllers/work-queue.ts";
import * as ops from "#control-plane/operations/index.ts";
import { rollbackWarnings } from "#control-plane/operations/services/rollback.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { orchestrate } from "#control-plane/orchestrator/orchestrate.ts";
import { DeployStackRequest, RolloutPhase } from "#proto/gen/control.ts";
import { FailureAction, NodeState, RestartCondition, ServiceMode, UpdateOrder, UpdateState } from "#proto/gen/types.ts";
import { rolloutOf } from "./progress.ts";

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
    const rotation = c.rotate("key", value);
    values.set(rotation.file.id, value);
    c.settle(ms);
    return rotation;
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
            const { c, rotate, running, rollout } = failed({ order });
            rotate("two", 1_000);
            expect(running().filter((each) => each === "1/two")).to.have.length(1);
            expect(rollout().isRotating).to.equal(true);
            c.settle();
            expect(running()).to.eql(times(3, "1/two"));
            expect(rollout()).to.include({ rotationFailure: undefined });
            expect(rollout().isRotating).not.to.equal(true);
            rotate("three");
            expect(running()).to.eql(times(3, "1/three"));
          });

          it(`stops a wrong value at the first replica until it is corrected, with ${name}`, () => {
            const { rotate, running, rollout } = failed({ order });
            rotate("wrong", 600_000);
            expect(running()).to.eql(times(spared, "1/one"));
            expect(rollout()).to.include({ isRotating: false, rotationFailure: "web.1 has failed" });
            rotate("two");
            expect(running()).to.eql(times(3, "1/two"));
            expect(rollout().rotationFailure).to.equal(undefined);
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
          expect(c.service("web").interimRotation).to.equal(undefined);
        });
      });

    for (const signal of [undefined, "HUP"])
      it(`keeps wrong values from all replicas if the migration had completed${signal ? ", with a signal" : ""}`, () => {
        const { rotate, running } = setup(migration, { signal });
        for (const value of ["wrong", "two", "wrong", "wrong"]) rotate(value);
        expect(running()).to.eql(times(3, "1/two"));
      });
  });

describe("a rotation while a release waits for a failed migration", () => {
  it("says what it does, and leaves the release waiting", () => {
    const { deploy, rotate, rollout } = setup(MIGRATIONS.job);
    deploy("2", "bad");
    expect(rotate("two").warnings).to.eql([
      "the update of web waits for migrate, which has failed. Meanwhile, the version that runs gets the new value",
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

  it("is named by a rollback that would spread its wrong value", () => {
    const { c, deploy, rotate } = setup(MIGRATIONS.job);
    deploy("2", "bad");
    rotate("wrong");
    expect(rollbackWarnings(c.state, c.service("web")).join()).to.contain("although its rotation is paused");
  });

  it("pauses at the deadline if a new task does not get healthy", () => {
    const { c, deploy, rotate, rollout } = setup(MIGRATIONS.job, { update: { deadlineMs: 120_000 } });
    deploy("2", "bad");
    const { fate } = c.cluster;
    c.cluster.fate = (task) => (task.createReason.code === "secret" ? "hang" : fate(task));
    rotate("two", 600_000);
    expect(rollout().rotationFailure).to.equal("web.1 does not run after 2m");
  });

  it("pauses at the deadline again if it is repeated", () => {
    const { c, deploy, rotate, rollout } = setup(MIGRATIONS.job, { update: { deadlineMs: 120_000 } });
    deploy("2", "bad");
    const { fate } = c.cluster;
    c.cluster.fate = (task) => (task.createReason.code === "secret" ? "hang" : fate(task));
    for (const value of times(2, "two")) rotate(value, 600_000);
    expect(rollout().rotationFailure).to.equal("web.1 does not run after 2m");
  });

  it("pauses again if a wrong value is repeated for the only replica", () => {
    const { c, deploy, rotate, rollout } = setup(MIGRATIONS.job, { replicas: 1 });
    deploy("2", "bad");
    rotate("wrong", 65_000);
    rotate("wrong", 1_000);
    expect(rollout().isRotating).to.equal(true);
    c.settle(600_000);
    expect(rollout().rotationFailure).to.equal("web.1 has failed");
  });

  it("is no longer paused if it was corrected without replicas", () => {
    const { c, deploy, rotate, running, rollout } = setup(MIGRATIONS.job);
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
    expect(rollout().rotationFailure).to.equal(undefined);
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

  it("that a completed migration has refused reaches no replica during a release, also if it is repeated", () => {
    const { deploy, rotate, running } = setup(MIGRATIONS.job, slowly);
    deploy("2", "2", { ms: 1_000 });
    for (const value of times(2, "wrong")) rotate(value, 300_000);
    expect(running()).to.have.members(["2/one", "1/one", "1/one"]);
  });

  it("that a completed migration has refused reaches no replica beside a migration without replicas", () => {
    const dependsOn = ["migrate", "seed"].map((service) => ({ service, completed: true }));
    const { c, rotate, running } = setup(MIGRATIONS.job, { hasSeed: true, web: { dependsOn } });
    c.update("seed", { ...c.service("seed").spec, replicas: 0 });
    c.settle();
    rotate("wrong");
    expect(running()).to.eql(times(3, "1/one"));
  });

  it("that a completed migration has refused reaches no replica with the next release", () => {
    const { deploy, rotate, running } = setup(MIGRATIONS.job);
    rotate("wrong");
    deploy("2", "2");
    expect(running()).to.eql(times(3, "1/one"));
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
        const { deploy, rotate, running, rollout } = setup(MIGRATIONS.job, { update });
        if (waits) deploy("2", "bad");
        rotate("two", 1_000);
        const before = running();
        deploy("3", "bad", { value, ms });
        expect(running()).to.have.members(before);
        expect(rollout().rotationFailure).to.equal("a deployment has brought another value of secret key");
        rotate("four", ms);
        expect(running()).to.eql(times(3, "1/four"));
      });

    it(`reaches no replica with the rotation of another secret, as "${value}"`, () => {
      const { c, deploy, rotate, running, rollout } = setup(MIGRATIONS.job, slowly);
      const spec = { annotations: { name: "other" }, secret: true, data: Buffer.from("a") };
      c.run((tx) => ops.createFile(tx, c.ctx, { spec }));
      const secrets = ["key", "other"].map((name) => ({ name, target: name }));
      deploy("1", "1", { secrets, ms });
      deploy("2", "bad", { secrets });
      rotate("two", 1_000);
      const before = running();
      deploy("3", "bad", { secrets, value, ms });
      c.rotate("other", "b");
      c.settle(ms);
      expect(running()).to.have.members(before);
      expect(rollout().rotationFailure).to.equal("a deployment has brought another value of secret key");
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
      for (const task of c.running("web"))
        tx.put("task", { ...task, status: { ...task.status, files: { specVersion: task.specVersion, error } } });
    });

  for (const [error, phase] of [
    ["", RolloutPhase.ROLLOUT_ARRIVED],
    ["no space left on device", RolloutPhase.ROLLOUT_FAILED],
  ])
    it(`waits for the answer "${error}" of the agents`, () => {
      const { c, deploy, rotate, rollout } = setup(MIGRATIONS.job, { signal: "HUP" });
      deploy("1", "bad");
      answer(c, "");
      rotate("two");
      expect(rollout().phase).to.equal(RolloutPhase.ROLLOUT_WORKING);
      answer(c, error);
      c.settle();
      expect(rollout().phase).to.equal(phase);
    });

  it("waits for the agents if another migration had completed with the secret", () => {
    const { c, rotate, rollout } = setup(MIGRATIONS.job, { signal: "HUP" });
    const task = { container: { env: { version: "bad" } }, restart: ONCE };
    c.create("other", { serviceMode: ServiceMode.REPLICATED_JOB, task });
    const { spec } = c.service("web");
    c.update("web", { ...spec, dependsOn: [...spec.dependsOn, { ...spec.dependsOn[0], service: "other" }] });
    c.settle();
    answer(c, "");
    rotate("two");
    expect(rollout().phase).not.to.equal(RolloutPhase.ROLLOUT_ARRIVED);
    answer(c, "");
    c.settle();
    expect(rollout().phase).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
  });

  it("does not wait for an optional one that is retried", () => {
    const web = { dependsOn: [{ service: "migrate", completed: true, optional: true }] };
    const { deploy, rotate, running } = setup(MIGRATIONS["service that is retried"], { signal: "HUP", web });
    deploy("1", "bad");
    rotate("two");
    expect(running()).to.eql(times(3, "1/two"));
  });
});

for (const [kind, migration] of Object.entries(MIGRATIONS))
  for (const signal of ["HUP", undefined])
    describe(`a wrong value ${signal ? "with" : "without"} a signal, with which a ${kind} has failed`, () => {
      const rollBack = (c, name) => {
        const { id, meta } = c.service(name);
        c.run((tx) => ops.updateService(tx, c.ctx, { id, version: meta.version, rollback: true }));
        c.settle();
      };
      const forceMigration = ({ c }) => {
        const { spec } = c.service("migrate");
        c.update("migrate", { ...spec, task: { ...spec.task, forceUpdate: spec.task.forceUpdate + 1 } });
        c.settle();
      };
      for (const [change, run] of Object.entries({
        "the migration is forced to run again": forceMigration,
        "the service is rolled back": ({ c }) => rollBack(c, "web"),
        "the service is rolled back after a forced run": (stack) => {
          forceMigration(stack);
          rollBack(stack.c, "web");
        },
        "a new migration fails with it too, and is rolled back": ({ c, deploy }) => {
          deploy("1", "2");
          rollBack(c, "migrate");
        },
        "a new migration fails with it too": ({ deploy }) => deploy("1", "2"),
        "a failing migration comes with a third value": ({ deploy }) => deploy("1", "bad", { value: "three" }),
      })) {
        // Without a signal, a rollback tries the value in one replica.
        if (!signal && change.includes("rolled back")) continue;
        it(`reaches no replica when ${change}, and the right one does`, () => {
          const stack = setup(migration, { signal });
          stack.rotate("wrong");
          run(stack);
          expect(stack.running()).to.eql(times(3, "1/one"));
          expect(stack.rollout().phase).not.to.equal(RolloutPhase.ROLLOUT_ARRIVED);
          stack.rotate("right");
          expect(stack.running()).to.eql(times(3, "1/right"));
        });
      }

      if (!signal) return;
      it("reaches no replica with the rotation of another secret, which follows with the right value", () => {
        const stack = setup(migration, { signal });
        const { c, deploy, rotate, running } = stack;
        const cert = { annotations: { name: "cert" }, secret: true, data: Buffer.from("old") };
        const secrets = ["key", "cert"].map((name) => ({ name, target: name, signal }));
        deploy("1", "1", { secrets, more: [cert] });
        rotate("wrong");
        forceMigration(stack);
        expect(c.rotate("cert", "old").warnings).to.eql([]);
        const { file, warnings } = c.rotate("cert", "new");
        expect(warnings.join()).to.include("tsctl secret rotate key FILE");
        c.settle();
        expect(running()).to.eql(times(3, "1/one"));
        expect(stack.rollout()).to.include({ isWaiting: true, isRotating: undefined });
        rotate("right");
        expect(running()).to.eql(times(3, "1/right"));
        expect(c.running("web").map(({ spec }) => spec.container.secrets[1].id)).to.eql(times(3, file.id));
      });

      it("reaches the replicas if it is rotated again beside a new migration", () => {
        const { c, deploy, rotate, running, secretOf } = setup(migration, { signal });
        c.cluster.fate = (task) =>
          task.serviceName === "web" ? "run" : secretOf(task) === "one" ? "complete" : "fail";
        rotate("two");
        deploy("1", "2");
        expect(running()).to.eql(times(3, "1/one"));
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
