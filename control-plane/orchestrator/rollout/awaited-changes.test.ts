import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import * as ops from "#control-plane/operations/index.ts";
import { createFile } from "#control-plane/operations/secrets/files.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { FailureAction, RestartCondition, ServiceMode, SharedFileSpec } from "#proto/gen/types.ts";
import { skippedWarnings } from "./awaited-changes.ts";

const KINDS = { job: ServiceMode.REPLICATED_JOB, service: ServiceMode.REPLICATED };

/** Version 1 runs. Migrations of the version "bad" fail. */
const setup = (serviceMode, update = {}) => {
  const c = operatedCluster(1);
  const key = SharedFileSpec.fromPartial({ annotations: { name: "key" }, secret: true, data: Buffer.from("one") });
  c.run((tx) => createFile(tx, c.ctx, { spec: key }));
  c.cluster.fate = ({ serviceName, spec }) => {
    if (serviceName === "web") return "run";
    return spec.container.env.version === "bad" ? "fail" : "complete";
  };
  const container = (version) => ({ env: { version }, secrets: [{ name: "key", target: "key" }] });
  const restart = { condition: RestartCondition.RESTART_NONE };
  const act = (operation) => {
    const result = operation();
    c.settle();
    return result;
  };
  const deploy = (web, migration, replicas = 1) => {
    const services = [
      c.specOf("web", { task: { container: container(web) }, dependsOn: [{ service: "migrate", completed: true }] }),
      c.specOf("migrate", { serviceMode, replicas, update, task: { container: container(migration), restart } }),
    ];
    act(() => c.run((tx) => finish(ops.deployStack(tx, c.ctx, { name: "s", networks: [], services, prune: false }))));
  };
  const change = (name, more, task = {}) => {
    const { spec } = c.service(name);
    act(() => c.update(name, { ...spec, ...more, task: { ...spec.task, ...task } }));
  };
  deploy("1", "1");
  return {
    c,
    deploy,
    change,
    repair: () => change("migrate", {}, { container: container("2") }),
    rotate: () => act(() => c.rotate("key", "two")),
    rollBack: (name) => act(() => c.rollBack(name)),
    versions: () => c.running("web").map(({ spec }) => spec.container.env.version),
    "rolled back": () => act(() => c.rollBack("migrate")),
    "scaled to 0": () => change("migrate", { replicas: 0 }),
    removed: () => act(() => c.run((tx) => ops.removeService(tx, c.ctx, { ref: "migrate" }))),
  };
};

for (const [kind, serviceMode] of Object.entries(KINDS))
  describe(`an update that waits for a failed ${kind}`, () => {
    const failed = () => {
      const stack = setup(serviceMode);
      stack.deploy("2", "bad");
      return stack;
    };

    for (const way of ["rolled back", "scaled to 0", "removed"])
      describe(`which is ${way}`, () => {
        const abandoned = () => {
          const stack = failed();
          stack[way]();
          return stack;
        };

        it("keeps the former version, also after a rotation and scaling", () => {
          const { c, change, rotate, versions } = abandoned();
          rotate();
          change("web", { replicas: 2 });
          expect(versions()).to.eql(["1", "1"]);
          const waitsFor = `migrate, which was ${way} before it completed`;
          expect(c.service("web")).to.include({ blocked: true, waitsFor });
        });

        it("keeps it after another setting has changed, and warns of a forced update", () => {
          const { c, change, versions } = abandoned();
          change("web", {}, { limits: { memoryBytes: 1e8 } });
          expect(versions()).to.eql(["1"]);
          const before = c.service("web");
          change("web", {}, { forceUpdate: 1 });
          const warning = `web no longer waits for migrate, which was ${way} before it completed`;
          expect([skippedWarnings(before, before), skippedWarnings(before, c.service("web"))]).to.eql([[], [warning]]);
        });

        for (const [end, act, expected] of [
          ["a deployment", ({ deploy }) => deploy("2", "2"), "2"],
          ["a deployment without replicas of the migration", ({ deploy }) => deploy("2", "bad", 0), "2"],
          ["a forced update", ({ change }) => change("web", {}, { forceUpdate: 1 }), "2"],
          ["its own rollback", ({ rollBack }) => rollBack("web"), "1"],
        ])
          it(`stops waiting after ${end}`, () => {
            const stack = abandoned();
            act(stack);
            expect([stack.versions(), stack.c.service("web").waitsFor]).to.eql([[expected], ""]);
          });
      });

    it("goes on after a new version of the migration, but not after another run of the former one", () => {
      const stack = failed();
      stack["rolled back"]();
      stack["scaled to 0"]();
      stack.change("migrate", { replicas: 1 });
      stack.change("migrate", {}, { forceUpdate: 1 });
      expect(stack.versions()).to.eql(["1"]);
      stack.repair();
      expect(stack.versions()).to.eql(["2"]);
    });

    it("holds no later update after the service was set back by hand", () => {
      const stack = failed();
      stack["rolled back"]();
      const { container } = stack.c.service("web").spec.task;
      for (const version of ["1", "3"]) stack.change("web", {}, { container: { ...container, env: { version } } });
      expect(stack.versions()).to.eql(["3"]);
    });

    it("goes on if the migration completes after it was scaled up again", () => {
      const stack = failed();
      stack["scaled to 0"]();
      stack.c.cluster.fate = ({ serviceName }) => (serviceName === "web" ? "run" : "complete");
      stack.change("migrate", { replicas: 1 });
      expect(stack.versions()).to.eql(["2"]);
    });
  });

describe("an update that waits for a migration", () => {
  it("is not held by a change of another one that the deployment has left without replicas", () => {
    const { c, change } = setup(KINDS.job);
    const task = (version) => ({
      container: { env: { version } },
      restart: { condition: RestartCondition.RESTART_NONE },
    });
    const dependsOn = ["migrate", "seed"].map((service) => ({ service, completed: true }));
    const services = [
      c.specOf("web", { dependsOn }),
      c.specOf("migrate", { serviceMode: KINDS.job, task: task("bad") }),
      c.specOf("seed", { serviceMode: KINDS.job, replicas: 0, task: task("1") }),
    ];
    c.run((tx) => finish(ops.deployStack(tx, c.ctx, { name: "s", networks: [], services, prune: false })));
    c.settle();
    change("seed", {}, task("2"));
    expect(c.service("web").waitsFor).to.equal("migrate, which has failed");
  });

  it("keeps the former version if the migration is rolled back automatically", () => {
    const { c, deploy, versions } = setup(KINDS.service, { failureAction: FailureAction.FAILURE_ROLLBACK });
    deploy("2", "bad");
    expect([versions(), c.service("web").blocked]).to.eql([["1"], true]);
  });
});
