import { expect } from "chai";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import type { AssignedView } from "#node-agent/tasks/reconcile/task-context.ts";
import { createFakeHost, fakeTask, settle } from "#node-agent/tasks/reconcile/testing/fake-host.ts";
import { ContainerSpec, RestartCondition, Task, TaskState } from "#proto/gen/types.ts";

const { TASK_COMPLETE, TASK_FAILED, TASK_RUNNING, TASK_SHUTDOWN, TASK_STARTING } = TaskState;
const GRACE_MS = 10_000;

/** A task with two hooks after its start and one before its stop. */
const hooked = (desiredState: TaskState = TASK_RUNNING, more: Partial<Task> = {}): Task => {
  const container = ContainerSpec.fromPartial({
    image: "app:1",
    postStart: [{ command: ["first"], user: "web", env: { A: "1" } }, { command: ["second"] }],
    preStop: [{ command: ["bye"] }],
  });
  const task = fakeTask("a", desiredState);
  return { ...task, spec: { ...task.spec!, container }, ...more };
};
const view = (task: Task): AssignedView => ({ ...emptyView, tasks: new Map([[task.id, task]]) });

describe("hooks", () => {
  let host: ReturnType<typeof createFakeHost>;
  beforeEach(() => {
    host = createFakeHost();
  });
  afterEach(() => host.close());
  const last = () => host.reports.findLast(({ taskId }) => taskId === "a")!.status!;
  const hooks = () => host.runtime.calls.filter((call) => /^(hook|stop)/.test(call));
  const never = new Promise<number>(() => {});

  it("run one after another before the task is RUNNING", async () => {
    const second = Promise.withResolvers<number>();
    host.runtime.hooks.set("second", second.promise);
    const { runner } = await host.agent();
    runner.assign(view(hooked()));
    await settle();
    expect(hooks()).to.deep.equal(["hook a first", "hook a second"]);
    expect([last().state, last().postStart.length]).to.deep.equal([TASK_STARTING, 1]);
    second.resolve(0);
    await settle();
    expect([last().state, last().postStart.map(({ exitCode }) => exitCode)]).to.deep.equal([TASK_RUNNING, [0, 0]]);
  });

  it("fail the task and stop its container if one fails", async () => {
    for (const serviceId of ["service", ""]) {
      host.runtime.hooks.set("first", Promise.resolve(3));
      const { runner } = await host.agent();
      const restart = { condition: RestartCondition.RESTART_ANY };
      const task = hooked(TASK_RUNNING, { serviceId });
      runner.assign(
        view({ ...task, spec: { ...task.spec!, restart: Task.fromPartial({ spec: { restart } }).spec!.restart } }),
      );
      await settle();
      expect(last()).to.deep.include({ state: TASK_FAILED, error: "task: post_start[0] failed with exit code 3" });
      expect(runner.get("a")!.hookError, "for attached clients").to.equal(last().error);
      expect(hooks()).to.deep.equal(["hook a first", "hook a bye", `stop a SIGTERM ${GRACE_MS}`]);
      runner.close();
      host.close();
      host = createFakeHost();
    }
  });

  it("run before a requested stop, within its grace period", async () => {
    const bye = Promise.withResolvers<number>();
    const { runner } = await host.agent();
    runner.assign(view(hooked()));
    await settle();
    host.runtime.hooks.set("bye", bye.promise);
    runner.assign(view(hooked(TASK_SHUTDOWN)));
    await settle();
    expect(hooks().at(-1)).to.equal("hook a bye");
    host.pass(4_000);
    bye.resolve(5);
    await settle();
    expect(hooks().at(-1)).to.equal("stop a SIGTERM 6000");
    expect(last()).to.deep.include({ state: TASK_SHUTDOWN, error: "task: pre_stop[0] failed with exit code 5" });
  });

  it("delay a stop for no longer than the grace period", async () => {
    host.runtime.hooks.set("bye", never);
    const { runner } = await host.agent();
    runner.assign(view(hooked()));
    await settle();
    runner.assign(view(hooked(TASK_SHUTDOWN)));
    await settle();
    host.pass(GRACE_MS);
    await settle();
    expect(hooks().at(-1)).to.equal("stop a SIGTERM 0");
    expect(last().error).to.equal("task: pre_stop[0] failed: it took longer than the stop grace period");
  });

  it("don't run before the stop if the container ends by itself", async () => {
    const { runner } = await host.agent();
    runner.assign(view(hooked()));
    await settle();
    host.runtime.exit("a", 0);
    await settle();
    expect(last().state).to.equal(TASK_COMPLETE);
    expect(hooks()).to.deep.equal(["hook a first", "hook a second"]);
  });

  it("are killed with a container that ends, which is not their failure", async () => {
    const first = Promise.withResolvers<number>();
    host.runtime.hooks.set("first", first.promise);
    const { runner } = await host.agent();
    runner.assign(view(hooked()));
    await settle();
    first.resolve(137);
    await settle();
    host.runtime.exit("a", 7);
    await settle();
    expect(last()).to.deep.include({ state: TASK_FAILED, error: "task: non-zero exit (7)", postStart: [] });
  });

  it("after the start end when the task should stop", async () => {
    host.runtime.hooks.set("second", never);
    const { runner } = await host.agent();
    runner.assign(view(hooked()));
    await settle();
    runner.assign(view(hooked(TASK_SHUTDOWN)));
    await settle();
    expect(hooks().slice(-2)).to.deep.equal(["hook a bye", `stop a SIGTERM ${GRACE_MS}`]);
    expect(last()).to.deep.include({ state: TASK_SHUTDOWN, error: "" });
  });

  it("run only once, even if the agent is restarted meanwhile", async () => {
    const second = Promise.withResolvers<number>();
    host.runtime.hooks.set("second", second.promise);
    const former = (await host.agent()).runner;
    former.assign(view(hooked()));
    await settle();
    former.close();
    const { runner } = await host.agent();
    runner.assign(view(hooked()));
    await settle();
    expect(last().state).to.equal(TASK_STARTING);
    second.resolve(0);
    await settle();
    expect(hooks()).to.deep.equal(["hook a first", "hook a second"]);
    expect([last().state, last().postStart.length]).to.deep.equal([TASK_RUNNING, 2]);
  });

  it("run again after each restart of a standalone container", async () => {
    const { runner } = await host.agent();
    const task = hooked(TASK_RUNNING, { serviceId: "", run: 1 });
    const restart = Task.fromPartial({ spec: { restart: { condition: RestartCondition.RESTART_ANY } } }).spec!.restart;
    runner.assign(view({ ...task, spec: { ...task.spec!, restart } }));
    await settle();
    host.runtime.exit("a", 1);
    await settle();
    host.pass(1_000);
    await settle();
    expect(hooks()).to.deep.equal(["hook a first", "hook a second", "hook a first", "hook a second"]);
    expect(last()).to.deep.include({ state: TASK_RUNNING, restarts: 1 });
  });
});
