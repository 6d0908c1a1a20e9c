import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import { deployStack } from "#control-plane/operations/stacks/stacks.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { rolloutOf } from "#control-plane/orchestrator/rollout/progress.ts";
import { RolloutPhase } from "#proto/gen/control.ts";
import { RestartCondition, TaskState } from "#proto/gen/types.ts";

describe("a service that exits with 0", () => {
  let c: ReturnType<typeof operatedCluster>;
  const ALWAYS = { restart: { condition: RestartCondition.RESTART_ANY, delayMs: 5_000 } };
  const deploy = (version, task = {}, container = {}) => {
    const services = [c.specOf("seed", { task: { ...task, container: { env: { version }, ...container } } })];
    c.run((tx) => finish(deployStack(tx, c.ctx, { name: "s", networks: [], services, prune: false })));
    c.settle();
  };
  const runs = () => c.tasks("seed").map(({ spec }) => spec.container.env.version);
  const isRestarted = () => c.tasks("seed").some(({ attempts }) => attempts > 0);
  beforeEach(() => {
    c = operatedCluster(1);
    c.cluster.fate = () => "complete";
  });

  it("runs once for each release without a stated policy, and not in a rollback", () => {
    for (const version of ["1", "1", "2", "2"]) deploy(version);
    const { phase, completed } = rolloutOf({ tx: c.state, service: c.service("seed") }, c.tasks("seed"), c.ctx.now);
    expect([phase, completed]).to.eql([RolloutPhase.ROLLOUT_ARRIVED, 1]);
    c.rollBack("seed");
    c.settle();
    expect(runs().sort()).to.eql(["1", "2"]);
  });

  it("is restarted with a stated policy, also if that is stated later", () => {
    deploy("1");
    deploy("1", ALWAYS);
    expect(isRestarted()).to.equal(true);
  });

  it("is restarted if it has a health check", () => {
    deploy("1", {}, { health: { test: ["CMD", "true"] } });
    expect(isRestarted()).to.equal(true);
  });

  for (const version of ["1", "2"])
    it(`is restarted in version ${version} if it was stable before`, () => {
      c.cluster.fate = () => "run";
      deploy("1");
      const [task] = c.running("seed");
      const status = { ...task.status, state: TaskState.TASK_COMPLETE, startedAt: task.runningSince, at: c.ctx.now };
      if (version === "1") c.run((tx) => tx.put("task", { ...task, status, runningSince: undefined }));
      c.cluster.fate = ({ spec }) => (spec.container.env.version === version ? "complete" : "run");
      deploy(version);
      expect(isRestarted()).to.equal(true);
    });
});
