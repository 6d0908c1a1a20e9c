import { expect } from "chai";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import type { ProbeResult } from "#node-agent/containers/runtime/runtime.ts";
import type { AssignedView } from "#node-agent/tasks/reconcile/task-context.ts";
import { createFakeHost, fakeTask, settle } from "#node-agent/tasks/reconcile/testing/fake-host.ts";
import { HealthCheck, HealthState, type Task, TaskState } from "#proto/gen/types.ts";

const { TASK_FAILED, TASK_RUNNING, TASK_STARTING } = TaskState;
const { HEALTH_HEALTHY, HEALTH_STARTING, HEALTH_UNHEALTHY } = HealthState;
const INTERVAL = 1_000;

const checked = (id: string, serviceId = "web"): Task => {
  const task = fakeTask(id);
  const health = HealthCheck.fromPartial({ test: ["CMD", "check"], intervalMs: INTERVAL, retries: 2 });
  return { ...task, serviceId, spec: { ...task.spec!, container: { ...task.spec!.container!, health } } };
};
const view = (...tasks: Task[]): AssignedView => ({
  ...emptyView,
  tasks: new Map(tasks.map((task) => [task.id, task])),
});

describe("health checks", () => {
  let host: ReturnType<typeof createFakeHost>;
  beforeEach(() => {
    host = createFakeHost();
  });
  afterEach(() => host.close());
  const last = (id: string) => host.reports.findLast((r) => r.taskId === id)!.status!;
  const probes = () => host.runtime.calls.filter((call) => call.startsWith("probe")).length;
  const pass = async (intervals: number) => {
    for (let i = 0; i < intervals; i++) {
      host.pass(INTERVAL);
      await settle();
    }
  };

  it("a task of a service is RUNNING after its first successful check", async () => {
    const { runner } = await host.agent();
    host.runtime.probes.set("a", { code: 1, output: "" });
    runner.assign(view(checked("a")));
    await settle();
    await pass(1);
    expect([last("a").state, last("a").health?.state]).to.deep.equal([TASK_STARTING, HEALTH_STARTING]);
    host.runtime.probes.clear();
    await pass(1);
    expect([last("a").state, last("a").health?.state]).to.deep.equal([TASK_RUNNING, HEALTH_HEALTHY]);
  });

  it("reports only changes of the health", async () => {
    const { runner } = await host.agent();
    runner.assign(view(checked("a")));
    await settle();
    await pass(1);
    const reports = host.reports.length;
    await pass(5);
    expect(probes()).to.equal(6);
    expect(host.reports).to.have.length(reports);
  });

  describe("that fail without changing the health", () => {
    const patient = (): Task => {
      const task = checked("a");
      task.spec!.container!.health!.retries = 10_000;
      return task;
    };
    const fail = (output: string) => host.runtime.probes.set("a", { code: 1, output });

    it("are reported once if their output stays the same, but not in a normal start", async () => {
      const { runner } = await host.agent();
      fail("refused");
      runner.assign(view(patient()));
      await settle();
      const reports = host.reports.length;
      await pass(5);
      expect(host.reports).to.have.length(reports);
      await pass(60);
      expect(host.reports).to.have.length(reports + 1);
      expect([last("a").state, last("a").health?.results.at(-1)?.output]).to.deep.equal([TASK_STARTING, "refused"]);
    });

    it("are reported ever more rarely if their output differs, and their end at once", async () => {
      const { runner } = await host.agent();
      runner.assign(view(patient()));
      await settle();
      await pass(1);
      const reports = host.reports.length;
      for (let i = 1; i <= 100; i++) {
        fail(`attempt ${i}`);
        await pass(1);
      }
      const sent = host.reports.slice(reports).map(({ status }) => status!.health!);
      expect(sent).to.have.length(4);
      expect(new Set(sent.map(({ results }) => results.at(-1)!.output)).size).to.equal(4);
      expect(new Set(sent.map(({ failingSince }) => failingSince)).size).to.equal(1);
      host.runtime.probes.clear();
      await pass(1);
      expect(last("a").health?.failingSince).to.equal(undefined);
      expect(host.reports).to.have.length(reports + 5);
    });
  });

  it("keeps the last five checks with their unchanged output", async () => {
    const { runner } = await host.agent();
    const output = `${"x".repeat(1_000)}\n`;
    host.runtime.probes.set("a", { code: 1, output });
    runner.assign(view(checked("a", "")));
    await settle();
    await pass(7);
    const { entries, failures } = runner.healthLog("a")!;
    expect(entries.map((entry) => entry.output)).to.deep.equal(Array(5).fill(output));
    expect(failures).to.equal(7);
  });

  it("stops an unhealthy container, and reports the output of the last check", async () => {
    const { runner } = await host.agent();
    runner.assign(view(checked("a")));
    await settle();
    await pass(1);
    host.runtime.probes.set("a", { code: 1, output: `no database ${"x".repeat(5_000)}` });
    await pass(2);
    expect(host.runtime.calls).to.include("stop a SIGTERM 10000");
    expect(last("a").state).to.equal(TASK_FAILED);
    expect(last("a").error).to.match(/^task: unhealthy container: no database x{100,400}…$/);
    expect(last("a").errorInfo?.code).to.equal("unhealthy");
    expect(last("a").health).to.deep.include({ state: HEALTH_UNHEALTHY });
    const before = probes();
    await pass(3);
    expect(probes()).to.equal(before);
  });

  describe("with on-unhealthy wait", () => {
    const waiting = () => {
      const task = checked("a");
      return { ...task, spec: { ...task.spec!, onUnhealthy: "wait" } };
    };
    const states = () => [last("a").state, last("a").health?.state];
    const stops = () => host.runtime.calls.filter((call) => call.startsWith("stop"));

    it("keeps an unhealthy container, also over a restart of the agent, and reports its recovery", async () => {
      const first = await host.agent();
      first.runner.assign(view(waiting()));
      await settle();
      await pass(1);
      host.runtime.probes.set("a", { code: 1, output: "no quorum" });
      await pass(10);
      expect(states()).to.deep.equal([TASK_RUNNING, HEALTH_UNHEALTHY]);
      await first.runner.close();
      (await host.agent()).runner.assign(view(waiting()));
      await settle();
      await pass(3);
      expect(states()).to.deep.equal([TASK_RUNNING, HEALTH_UNHEALTHY]);
      host.runtime.probes.clear();
      await pass(2);
      expect([states(), stops()]).to.deep.equal([[TASK_RUNNING, HEALTH_HEALTHY], []]);
    });

    it("lets a container start for longer than its start period, and does not call it RUNNING before it is healthy", async () => {
      const { runner } = await host.agent();
      host.runtime.probes.set("a", { code: 1, output: "recovering" });
      runner.assign(view(waiting()));
      await settle();
      await pass(10);
      expect(states()).to.deep.equal([TASK_STARTING, HEALTH_UNHEALTHY]);
      host.runtime.probes.clear();
      await pass(1);
      expect([states(), stops()]).to.deep.equal([[TASK_RUNNING, HEALTH_HEALTHY], []]);
    });
  });

  it("does not check a paused container, and ignores a check that the pause has frozen", async () => {
    const frozen = Promise.withResolvers<ProbeResult>();
    const late = { code: undefined, output: "" };
    const task = checked("a");
    task.spec!.container!.health!.retries = 1;
    const { runner } = await host.agent();
    runner.assign(view(task));
    await settle();
    await pass(1);
    host.runtime.probes.set("a", frozen.promise);
    await pass(1);
    await runner.requests.pause("a", true);
    frozen.resolve(late);
    await pass(5);
    expect(probes()).to.equal(2);
    host.runtime.probes.clear();
    await runner.requests.pause("a", false);
    await pass(1);
    expect(probes()).to.equal(3);
    expect([last("a").state, last("a").health?.state]).to.deep.equal([TASK_RUNNING, HEALTH_HEALTHY]);
  });

  it("fails a task that never becomes healthy", async () => {
    const { runner } = await host.agent();
    host.runtime.probes.set("a", { code: undefined, output: "" });
    runner.assign(view(checked("a")));
    await settle();
    await pass(3);
    expect(last("a")).to.deep.include({
      state: TASK_FAILED,
      error: "task: unhealthy container: Health check exceeded timeout (30s)",
    });
  });

  it("a standalone container runs at once, and is not stopped", async () => {
    const { runner } = await host.agent();
    host.runtime.probes.set("a", { code: 1, output: "" });
    runner.assign(view(checked("a", "")));
    await settle();
    expect([last("a").state, last("a").health?.state]).to.deep.equal([TASK_RUNNING, HEALTH_STARTING]);
    await pass(4);
    expect([last("a").state, last("a").health?.state]).to.deep.equal([TASK_RUNNING, HEALTH_UNHEALTHY]);
    host.runtime.probes.clear();
    await pass(1);
    expect(last("a").health?.state).to.equal(HEALTH_HEALTHY);
  });

  it("a restarted agent goes on: starting tasks stay starting, and healthy ones running", async () => {
    host.runtime.probes.set("a", { code: 1, output: "" });
    const first = await host.agent();
    first.runner.assign(view(checked("a"), checked("b")));
    await settle();
    await pass(1);
    first.runner.close();
    const second = await host.agent();
    second.runner.assign(view(checked("a"), checked("b")));
    await settle();
    expect([last("a").state, last("b").state]).to.deep.equal([TASK_STARTING, TASK_RUNNING]);
    host.runtime.probes.set("b", { code: 1, output: "" });
    host.runtime.probes.delete("a");
    await pass(3);
    expect([last("a").state, last("b").state]).to.deep.equal([TASK_RUNNING, TASK_FAILED]);
  });

  it("uses the health check of the image", async () => {
    const { runner } = await host.agent();
    const task = fakeTask("a");
    task.spec!.container!.image = "checked:1";
    runner.assign(view(task));
    await settle();
    await pass(1);
    expect(host.runtime.calls).to.include("probe a check-image");
  });

  it("runs a limited number of checks at a time", async () => {
    const { runner } = await host.agent();
    const tasks = Array.from({ length: 20 }, (_, i) => checked(`t${i}`, ""));
    const { promise, resolve } = Promise.withResolvers<ProbeResult>();
    for (const { id } of tasks) host.runtime.probes.set(id, promise);
    runner.assign(view(...tasks));
    await settle();
    await pass(1);
    expect(probes()).to.equal(16);
    resolve({ code: 0, output: "" });
    await settle();
    expect(probes()).to.equal(20);
  });

  it("does not wait long for checks of other containers that hang", async () => {
    const { runner } = await host.agent();
    const hanging = Array.from({ length: 64 }, (_, i) => checked(`t${i}`, ""));
    for (const { id } of hanging) host.runtime.probes.set(id, new Promise(() => {}));
    runner.assign(view(...hanging, checked("a")));
    await settle();
    await pass(6);
    expect(last("a").state).to.equal(TASK_RUNNING);
  });

  it("does not blame the container when the agent can't run the check", async () => {
    const { runner } = await host.agent();
    runner.assign(view(checked("a")));
    await settle();
    await pass(1);
    for (let i = 0; i < 4; i++) {
      host.runtime.fail("probe", "a");
      await pass(1);
    }
    expect(last("a")).to.deep.include({ state: TASK_RUNNING });
    expect(last("a").health?.state).to.equal(HEALTH_HEALTHY);
  });
});
