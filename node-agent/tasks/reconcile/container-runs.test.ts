import { statSync } from "node:fs";
import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import type { AssignedView } from "#node-agent/tasks/reconcile/task-context.ts";
import { taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import { createFakeHost, fakeTask, settle } from "#node-agent/tasks/reconcile/testing/fake-host.ts";
import { RestartCondition, type RestartPolicy, type Task, TaskState, TaskStatus } from "#proto/gen/types.ts";

const { TASK_ACCEPTED, TASK_ASSIGNED, TASK_COMPLETE, TASK_FAILED, TASK_READY, TASK_RUNNING, TASK_SHUTDOWN } = TaskState;

const view = (...tasks: Task[]): AssignedView => ({
  ...emptyView,
  tasks: new Map(tasks.map((task) => [task.id, task])),
});

/** A standalone container in its n-th run, as the control plane begins it. */
const container = (run: number, more: Partial<Task> = {}): Task => ({
  ...fakeTask("box", run === 0 ? TASK_READY : TASK_RUNNING),
  ...{ serviceId: "", name: "box", run },
  status: TaskStatus.fromPartial({ state: TASK_ASSIGNED, run }),
  ...more,
});

const restarting = (condition: RestartCondition, maxAttempts = 0): Partial<Task> => {
  const restart: RestartPolicy = { condition, maxAttempts, delayMs: 0, windowMs: 0 };
  return { spec: { ...fakeTask("box").spec!, restart } };
};

describe("runs of a standalone container on its node", () => {
  let host: ReturnType<typeof createFakeHost>;
  beforeEach(() => {
    host = createFakeHost();
  });
  afterEach(() => host.close());
  const last = () => host.reports.at(-1)!.status!;
  const calls = (name: string) => host.runtime.calls.filter((call) => call.startsWith(name)).length;

  it("prepares the files of a created container, and starts it later", async () => {
    const { runner } = await host.agent();
    runner.assign(view(container(0)));
    await settle();
    expect([last().state, calls("create"), [...host.wired()]]).to.deep.equal([TASK_READY, 0, []]);
    runner.assign(view(container(1)));
    await settle();
    expect(last()).to.include({ state: TASK_RUNNING, run: 1 });
    runner.assign(view());
    await settle();
    expect(host.records()).to.deep.equal([]);
  });

  // Compose reads the log from that time on.
  it("has a start time that precedes its output", async () => {
    const start = host.runtime.start.bind(host.runtime);
    host.runtime.start = async (id) => {
      await start(id);
      host.pass(5);
    };
    const { runner } = await host.agent();
    runner.assign(view(container(1)));
    await settle();
    expect(last().startedAt).to.equal(last().at - 5);
  });

  it("runs again after its end, and ends a run that still goes on first", async () => {
    const { runner } = await host.agent();
    runner.assign(view(container(1)));
    await settle();
    host.runtime.exit("box", 0);
    await settle();
    expect(last()).to.include({ state: TASK_COMPLETE, run: 1 });
    runner.assign(view(container(2)));
    await settle();
    expect(last()).to.include({ state: TASK_RUNNING, run: 2, exitCode: 0 });
    runner.assign(view(container(3, { stop: { signal: "SIGINT", graceMs: 5 } })));
    await settle();
    expect(last()).to.include({ state: TASK_RUNNING, run: 3 });
    expect(host.runtime.calls).to.include("stop box SIGINT 5");
    expect(calls("start")).to.equal(3);
  });

  it("follows its restart policy with growing delays, also after a failed start", async () => {
    const { runner } = await host.agent();
    const task = container(1, restarting(RestartCondition.RESTART_ON_FAILURE, 2));
    runner.assign(view(task));
    await settle();
    for (const [restarts, delay] of [100, 200].entries()) {
      host.runtime.exit("box", 3);
      await settle();
      const restartReason = "task: non-zero exit (3)";
      const shown = { state: TASK_ACCEPTED, restarts: restarts + 1, restartReason, exitCode: 3, message: "restarting" };
      expect(last()).to.include(shown);
      host.pass(delay - 1);
      await settle();
      expect(last().state).to.equal(TASK_ACCEPTED);
      host.pass(1);
      await settle();
      expect(last()).to.include({ state: TASK_RUNNING, restarts: restarts + 1, restartReason });
    }
    host.runtime.exit("box", 3);
    await settle();
    expect(last()).to.include({ state: TASK_FAILED, restarts: 2 });
  });

  it("is restarted if the timer fires early, and the delay ends between two readings of the clock", async () => {
    const clock = createManualClock();
    let earlyReadings = 0;
    const monotonic = () => clock.monotonic() - (earlyReadings-- > 0 ? 1 : 0);
    const { runner } = await host.agent({ clock: { ...clock, monotonic } });
    runner.assign(view(container(1, restarting(RestartCondition.RESTART_ANY))));
    await settle();
    for (const restarts of [1, 2, 3, 4]) {
      host.runtime.exit("box", 3);
      await settle();
      earlyReadings = restarts;
      await clock.pass(20_000);
      await settle();
      expect(last()).to.include({ state: TASK_RUNNING, restarts });
    }
  });

  it("is not restarted after a user has killed it, or stops it while it waits", async () => {
    const { runner } = await host.agent();
    const always = restarting(RestartCondition.RESTART_ANY);
    runner.assign(view(container(1, always)));
    await settle();
    await runner.requests.kill("box", "");
    await settle();
    expect(last()).to.include({ state: TASK_FAILED, exitCode: 137 });
    runner.assign(view(container(2, always)));
    await settle();
    host.runtime.exit("box", 0);
    await settle();
    runner.assign(view(container(2, { ...always, desiredState: TASK_SHUTDOWN })));
    await settle();
    expect(last()).to.include({ state: TASK_SHUTDOWN, run: 2 });
  });

  it("waits for the client that wants all of its output, but not for ever", async () => {
    const { runner } = await host.agent();
    runner.assign(view(container(1, { awaitAttach: true })));
    await settle();
    expect(last().state).to.equal(TASK_READY);
    const { attached } = runner.requests.attach("box");
    await settle();
    expect([last().state, "handle" in (await attached)]).to.deep.equal([TASK_RUNNING, true]);
    expect(host.runtime.calls.slice(-2)).to.deep.equal(["attach box", "start box"]);
    runner.assign(view(container(2, { awaitAttach: true })));
    await settle();
    host.pass(10_000);
    await settle();
    expect(last()).to.include({ state: TASK_RUNNING, run: 2 });
  });

  it("tells waiting clients why it could not be started, also the one that has started it and comes too late", async () => {
    const { runner } = await host.agent();
    const why = async ({ attached }: ReturnType<typeof runner.requests.attach>) => {
      const result = await attached;
      return "failed" in result && result.failed.error;
    };
    const early = runner.requests.attach("box");
    host.runtime.fail("create", "box");
    runner.assign(view(container(1)));
    expect(await why(early)).to.equal("create fails");
    host.runtime.fail("create", "box");
    runner.assign(view(container(2, { awaitAttach: true })));
    await settle();
    expect(await why(runner.requests.attach("box"))).to.equal("create fails");
    const next = runner.requests.attach("box");
    runner.assign(view());
    expect(await why(next)).to.equal("the container was removed");
  });

  it("has started once for each run when the agent is killed at any step of a restart", async () => {
    for (let n = 1; ; n++) {
      host.close();
      host = createFakeHost();
      const agent = await host.agent();
      agent.runner.assign(view(container(1)));
      await settle();
      host.crashAfter(n);
      agent.runner.assign(view(container(2)));
      await settle();
      const killed = agent.dead();
      host.crashAfter(Number.POSITIVE_INFINITY);
      if (killed) (await host.agent()).runner.assign(view(container(2)));
      await settle();
      expect(calls("start"), `killed at step ${n}`).to.equal(2);
      const [running] = await host.runtime.list();
      expect(running?.state, `killed at step ${n}`).to.equal("running");
      if (!killed) break;
    }
  });

  describe("that uses the network of another one", () => {
    const side = container(1, { id: "side", name: "side", networkOwner: "box" });
    const sideStatus = () => host.reports.findLast(({ taskId }) => taskId === "side")!.status!;

    it("waits until that one has started, and shares its files", async () => {
      const { runner } = await host.agent();
      const owner = container(1, restarting(RestartCondition.RESTART_ANY));
      runner.assign(view(owner));
      await settle();
      host.runtime.exit("box", 3);
      await settle();
      runner.assign(view(owner, side));
      await settle();
      expect(sideStatus().state).to.equal(TaskState.TASK_PREPARING);
      host.pass(100);
      await settle();
      expect([sideStatus().state, [...host.wired()]]).to.deep.equal([TASK_RUNNING, ["box"]]);
      const inode = (id: string) => statSync(taskPaths(host.dir, id).resolvConf).ino;
      expect(inode("side")).to.equal(inode("box"));
    });

    it("is rejected if that one does not run", async () => {
      const { runner } = await host.agent();
      runner.assign(view(container(0), side));
      await settle();
      expect(sideStatus().state).to.equal(TaskState.TASK_REJECTED);
      expect(sideStatus().error).to.contain("container box: it is not running");
    });
  });
});
