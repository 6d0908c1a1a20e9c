import { statSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { followViews } from "#node-agent/cluster/session/follow-views.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import type { AssignedView } from "#node-agent/tasks/reconcile/task-context.ts";
import { loadTasks, saveTask } from "#node-agent/tasks/reconcile/task-files.ts";
import type { TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import { createFakeHost, fakeTask, settle } from "#node-agent/tasks/reconcile/testing/fake-host.ts";
import { Assignments, ServiceEndpoint } from "#proto/gen/dispatcher.ts";
import {
  type DeepPartial,
  RestartCondition,
  Task,
  type TaskSpec,
  TaskState,
  type TaskStatus,
} from "#proto/gen/types.ts";
import { fullKey, serviceKey } from "#proto/node-view/keys.ts";

const { TASK_ACCEPTED, TASK_COMPLETE, TASK_FAILED, TASK_RUNNING, TASK_SHUTDOWN, TASK_STARTING } = TaskState;
const { RESTART_ANY, RESTART_NONE, RESTART_ON_FAILURE, RESTART_UNLESS_STOPPED } = RestartCondition;

const view = (...tasks: Task[]): AssignedView => ({
  ...emptyView,
  tasks: new Map(tasks.map((task) => [task.id, task])),
});

const taskOf = (id: string, spec: DeepPartial<TaskSpec> = {}, more: DeepPartial<Task> = {}): Task =>
  Task.fromPartial({
    ...fakeTask(id),
    serviceName: id,
    serviceTraits: {},
    spec: { container: { image: "app:1" }, ...spec },
    ...more,
  });

const job = taskOf("job", { restart: { condition: RESTART_ON_FAILURE } }, { serviceTraits: { isJob: true } });

describe("a node on its own", () => {
  let host: ReturnType<typeof createFakeHost>;
  beforeEach(() => {
    host = createFakeHost();
  });
  afterEach(() => host.close());
  const last = (id: string): TaskStatus => host.reports.findLast(({ taskId }) => taskId === id)!.status!;
  const calls = (...names: string[]): string[] =>
    host.runtime.calls
      .map((call) => call.split(" ", 2))
      .flatMap(([name, id]) => (names.includes(name!) ? `${name} ${id}` : []));
  const agentWith = async (assigned: AssignedView): Promise<TaskRunner> => {
    const { runner } = await host.agent();
    runner.assign(assigned);
    await settle();
    return runner;
  };
  const pass = async (ms: number): Promise<void> => {
    await settle();
    host.pass(ms);
    await settle();
  };

  describe("with a task that the leader withdraws for a backup", () => {
    const container = { image: "app:1", mounts: [{ type: "volume", source: "data", target: "/data" }] };
    const db = taskOf(
      "db",
      { container, restart: { condition: RESTART_ON_FAILURE, delayMs: 60_000, maxAttempts: 1 } },
      { attempts: 1 },
    );
    const status = {
      state: TASK_STARTING,
      restarts: 1,
      nodeRestarted: true,
      restartInfo: { code: "stopped_for_backup" },
    };
    const withdrawn = view(Task.fromPartial({ ...db, status }));
    const stopped = async () => {
      const [runner, session] = [await agentWith(view(db)), new AbortController()];
      const rest = runner.restVolume("data", session.signal);
      expect(rest.requireStopped).to.throw("has not stopped");
      runner.assign(withdrawn);
      host.managers.areAway = true;
      await pass(120_000);
      rest.requireStopped();
      return { runner, session };
    };

    it("starts it when the session ends, whatever its delay and attempts", async () => {
      const { session } = await stopped();
      session.abort();
      await settle();
      expect([calls("start", "stop"), last("db").state]).to.deep.equal([
        ["start db", "stop db", "start db"],
        TASK_RUNNING,
      ]);
    });

    it("starts it after a crash of the agent", async () => {
      (await stopped()).runner.close();
      await agentWith({ ...withdrawn, isSaved: true });
      expect([calls("start").length, last("db").state]).to.deep.equal([2, TASK_RUNNING]);
    });

    it("starts only its replacement if it has got one meanwhile", async () => {
      const { runner, session } = await stopped();
      runner.assign(view({ ...db, desiredState: TASK_SHUTDOWN }, { ...db, id: "next" }));
      await settle();
      expect(calls("start")).to.deep.equal(["start db"]);
      session.abort();
      await settle();
      expect(calls("start")).to.deep.equal(["start db", "start next"]);
    });

    it("reports it as running if the backup has ended already", async () => {
      (await agentWith(view(db))).assign(withdrawn);
      await settle();
      expect(last("db")).to.include({ state: TASK_RUNNING, restarts: 1 });
      expect(calls("stop")).to.deep.equal([]);
    });
  });

  describe("without managers", () => {
    beforeEach(() => {
      host.managers.areAway = true;
    });

    it("restarts a task after its delay, until its attempts are used up", async () => {
      await agentWith(
        view(taskOf("web", { restart: { condition: RESTART_ANY, delayMs: 5_000, maxAttempts: 2 } }, { attempts: 1 })),
      );
      host.runtime.exit("web", 3);
      await pass(4_999);
      expect(last("web")).to.include({ state: TASK_ACCEPTED, restarts: 1, restartReason: "task: non-zero exit (3)" });
      expect(last("web").restartInfo).to.deep.equal({ code: "exited", args: { exitCode: "3" } });
      await pass(1);
      expect(last("web")).to.include({ state: TASK_RUNNING, restarts: 1 });
      host.runtime.exit("web", 3);
      await pass(5_000);
      expect(last("web")).to.containSubset({ state: TASK_FAILED, attempts: { count: 2 } });
    });

    it("reports no process for a task whose end it has not decided about yet", async () => {
      await agentWith(view(taskOf("web")));
      expect(last("web").pid).to.be.above(0);
      host.runtime.exit("web", 3);
      await settle();
      expect(host.reports.findLast(({ status }) => status!.state === TASK_RUNNING)!.status!.pid).to.equal(0);
    });

    it("restarts an unhealthy task", async () => {
      await agentWith(view(taskOf("web", { container: { image: "checked:1" } })));
      await pass(1_000);
      host.runtime.probes.set("web", { code: 1, output: "sick" });
      for (let i = 0; i < 3; i++) await pass(1_000);
      host.runtime.probes.clear();
      for (let i = 0; i < 2; i++) await pass(1_000);
      expect(last("web")).to.include({ state: TASK_RUNNING, restarts: 1 });
      expect(calls("start", "stop")).to.deep.equal(["start web", "stop web", "start web"]);
    });

    it("does not repeat a job", async () => {
      await agentWith(view(job));
      host.runtime.exit("job", 3);
      await pass(60_000);
      expect([last("job").state, calls("start")]).to.deep.equal([TASK_FAILED, ["start job"]]);
    });

    it("starts tasks that must not run twice from its saved view only when the managers confirm them", async () => {
      const mounts = [{ type: "volume", source: "data", target: "/data", driverOpts: { type: "nfs" } }];
      const writer = taskOf("writer", { container: { image: "app:1", mounts } });
      const saved = { ...emptyView, ...view(job, writer, taskOf("web")) };
      const { runner } = await host.agent();
      const views = followViews({ current: () => saved, apply: () => saved, correct() {}, forget() {} }, runner.assign);
      views.resume(true);
      await pass(60_000);
      expect(calls("create", "start")).to.deep.equal(["create web", "start web"]);
      views.apply(Assignments.fromPartial({}), () => {});
      await settle();
      expect(calls("start")).to.have.members(["start web", "start job", "start writer"]);
    });

    it("lets a task of its saved view wait for its secret, instead of rejecting it", async () => {
      const secrets = [{ id: "s1", name: "key", target: "key", mode: 0o444 }];
      const assigned = view(taskOf("web", { container: { image: "app:1", secrets } }));
      const { runner } = await host.agent();
      runner.assign({ ...assigned, isSaved: true });
      await pass(60_000);
      expect(calls("create", "start")).to.eql([]);
      const file = { id: "s1", data: Buffer.from("x"), templateDriver: "" };
      runner.assign({ ...assigned, files: new Map([["s1", file]]) });
      await settle();
      expect(last("web").state).to.equal(TASK_RUNNING);
    });

    it("does not restart a task that the managers have replaced meanwhile", async () => {
      const task = taskOf("web", { restart: { delayMs: 5_000 } });
      const runner = await agentWith(view(task));
      host.runtime.exit("web", 3);
      await settle();
      runner.assign(view({ ...task, desiredState: TASK_SHUTDOWN }));
      await pass(5_000);
      expect([last("web").state, calls("start")]).to.deep.equal([TASK_SHUTDOWN, ["start web"]]);
    });

    it("leaves a restart to the managers if they answer the next agent", async () => {
      const assigned = view(taskOf("web", { restart: { delayMs: 5_000 } }));
      const runner = await agentWith(assigned);
      host.runtime.exit("web", 3);
      await settle();
      runner.close();
      host.managers.areAway = false;
      await agentWith(assigned);
      expect([last("web").state, calls("start")]).to.deep.equal([TASK_FAILED, ["start web"]]);
    });
  });

  it("reports no fewer restarts than the managers know, after records were lost", async () => {
    (await agentWith(view(taskOf("web")))).close();
    host.runtime.exit("web", 255);
    await agentWith(view(taskOf("web", {}, { status: { state: TASK_RUNNING, restarts: 2 } })));
    expect(last("web")).to.include({ state: TASK_FAILED, restarts: 2 });
  });

  it("keeps the records of a task small, however often it restarts", () => {
    for (let restarts = 1; restarts <= 40; restarts++)
      saveTask(host.dir, taskOf("web", {}, { status: { restarts, error: "x".repeat(10_000) } }));
    expect(statSync(join(host.dir, "web/task.bin")).size).to.be.below(150_000);
    expect(loadTasks(host.dir).tasks[0]?.status?.restarts).to.equal(40);
  });

  describe("that shuts down", () => {
    const box = (id: string, condition: RestartCondition): Task =>
      taskOf(
        id,
        { restart: { condition } },
        { serviceId: "", name: id, run: 1, status: { state: TaskState.TASK_ASSIGNED, run: 1 } },
      );

    it("stops containers after those that depend on them, with their hooks, and starts no others", async () => {
      const container = { image: "app:1", preStop: [{ command: ["finish"] }] };
      const tasks = [taskOf("db"), taskOf("web", { container }, { serviceTraits: { dependsOn: ["db"] } })];
      const hook = Promise.withResolvers<number>();
      host.runtime.hooks.set("finish", hook.promise);
      const runner = await agentWith(view(...tasks));
      const done = runner.shutDown();
      runner.assign(view(...tasks, taskOf("new")));
      await settle();
      expect([last("web").state, last("db").state]).to.deep.equal([TASK_STARTING, TASK_RUNNING]);
      hook.resolve(0);
      await done;
      expect(calls("start", "hook", "stop")).to.deep.equal([
        "start db",
        "start web",
        "hook web",
        "stop web",
        "stop db",
      ]);
      expect([host.mounts.size, host.wired().size]).to.deep.equal([0, 0]);
    });

    it("waits until no node sends connections to a task, and those that it has have ended", async () => {
      const task = taskOf("web", {}, { attachments: [{ networkId: "in" }] });
      const assigned = {
        ...view(task),
        services: new Map([[fullKey("in", serviceKey("service")), ServiceEndpoint.fromPartial({})] as const]),
      };
      const runner = await agentWith(assigned);
      const done = runner.shutDown();
      await pass(500);
      host.connections = 1;
      runner.assign({ ...assigned, drained: new Map([["web", { taskId: "web" }]]) });
      await pass(500);
      expect(calls("stop")).to.deep.equal([]);
      host.connections = 0;
      await pass(500);
      await done;
      expect(calls("stop")).to.deep.equal(["stop web"]);
    });

    it("goes on if a container can't be stopped", async () => {
      const runner = await agentWith(view(taskOf("db"), taskOf("web", {}, { serviceTraits: { dependsOn: ["db"] } })));
      host.runtime.fail("stop", "web");
      await runner.shutDown();
      expect([calls("stop"), runner.running()]).to.deep.equal([["stop web", "stop db"], 1]);
    });

    it("keeps the result of a job that ends before its turn", async () => {
      const hook = Promise.withResolvers<number>();
      host.runtime.hooks.set("finish", hook.promise);
      const container = { image: "app:1", preStop: [{ command: ["finish"] }] };
      const runner = await agentWith(
        view(job, taskOf("web", { container }, { serviceTraits: { dependsOn: ["job"] } })),
      );
      const done = runner.shutDown();
      host.runtime.exit("job", 0);
      hook.resolve(0);
      await done;
      expect(last("job")).to.include({ state: TASK_COMPLETE, nodeRestarted: false });
    });

    it("does not fail a job that succeeds while it is being stopped", async () => {
      const hook = Promise.withResolvers<number>();
      host.runtime.hooks.set("finish", hook.promise);
      const container = { image: "app:1", preStop: [{ command: ["finish"] }] };
      const restart = { condition: RESTART_ON_FAILURE };
      const runner = await agentWith(view(taskOf("job", { container, restart }, { serviceTraits: { isJob: true } })));
      const done = runner.shutDown();
      await settle();
      host.runtime.exit("job", 0);
      await done;
      expect(last("job")).to.include({ state: TASK_COMPLETE, exitCode: 0 });
    });

    for (const areAway of [true, false])
      it(`continues by the restart policies after the boot, ${areAway ? "without" : "with"} managers`, async () => {
        const boxes = [box("always", RESTART_ANY), box("unless", RESTART_UNLESS_STOPPED), box("no", RESTART_NONE)];
        const tasks = [...boxes, job, taskOf("web", { restart: { maxAttempts: 1 } }, { attempts: 1 })];
        const runner = await agentWith(view(...tasks));
        await runner.shutDown();
        await pass(60_000);
        expect(runner.running()).to.equal(0);
        runner.close();
        host.managers.areAway = areAway;
        await agentWith(view(...tasks));
        const states = tasks.map(({ id }) => last(id).state);
        expect(states).to.deep.equal([
          TASK_RUNNING,
          TASK_RUNNING,
          TASK_SHUTDOWN,
          TASK_FAILED,
          areAway ? TASK_RUNNING : TASK_FAILED,
        ]);
        // So they use up no attempts.
        expect([last("job").nodeRestarted, last("web").nodeRestarted]).to.deep.equal([true, !areAway]);
      });
  });
});
