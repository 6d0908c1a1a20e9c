import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { emptyView, type View } from "#node-agent/cluster/session/view.ts";
import { DAMAGES } from "#node-agent/containers/runtime/testing/damages.ts";
import type { TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import { createFakeHost, fakeTask, settle } from "#node-agent/tasks/reconcile/testing/fake-host.ts";
import { type DeepPartial, RestartCondition, Task, TaskState, type TaskStatus } from "#proto/gen/types.ts";

const { TASK_ASSIGNED, TASK_COMPLETE, TASK_FAILED, TASK_REJECTED, TASK_RUNNING, TASK_SHUTDOWN } = TaskState;

const view = (...tasks: Task[]): View => ({ ...emptyView, tasks: new Map(tasks.map((task) => [task.id, task])) });

const container = (run: number, more: DeepPartial<Task> = {}): Task =>
  Task.fromPartial({ ...fakeTask("box"), serviceId: "", run, status: { state: TASK_ASSIGNED, run }, ...more });

const once = container(1);
const always = container(1, { spec: { ...once.spec, restart: { condition: RestartCondition.RESTART_ANY } } });

describe("a container after an accident", () => {
  let host: ReturnType<typeof createFakeHost>;
  let runner: TaskRunner;
  beforeEach(async () => {
    host = createFakeHost();
    ({ runner } = await host.agent());
  });
  afterEach(() => host.close());

  const path = (name: string): string => join(host.dir, "box", name);
  const status = (): TaskStatus => runner.statusOf("box")!.status!;
  const starts = (): number => host.runtime.calls.filter((call) => call === "start box").length;
  const states = async (): Promise<string[]> => (await host.runtime.list()).map(({ state }) => state);
  const passDelays = async (): Promise<void> => {
    await settle();
    host.pass(1_000);
    await settle();
  };
  const assign = (next: View): Promise<void> => {
    runner.assign(next);
    return passDelays();
  };
  /** Returns the task as the managers then have it. */
  const start = async (task: Task): Promise<Task> => {
    await assign(view(task));
    writeFileSync(path("written"), "data");
    return { ...task, status: status() };
  };
  const restartAgent = async (meanwhile: () => unknown = () => {}): Promise<void> => {
    runner.close();
    await meanwhile();
    ({ runner } = await host.agent());
  };
  const resume = (saved: View): Promise<void> => assign({ ...runner.withRecords(saved)!, isSaved: true });

  for (const [name, damage] of Object.entries(DAMAGES))
    describe(`whose record is ${name}`, () => {
      it("keeps running", async () => {
        const known = await start(once);
        await restartAgent(() => damage(path("task.bin")));
        await assign(view(known));
        expect([status().state, starts(), await states()]).to.deep.equal([TASK_RUNNING, 1, ["running"]]);
        host.runtime.exit("box", 3);
        await settle();
        expect(status()).to.include({ state: TASK_FAILED, exitCode: 3 });
      });

      it("keeps its files and its result, until the managers remove it", async () => {
        await start(once);
        host.runtime.exit("box", 0);
        await settle();
        const known = { ...once, status: status() };
        await restartAgent(() => damage(path("task.bin")));
        await resume(view(once));
        await assign(view(known));
        expect([status().state, starts(), existsSync(path("written"))]).to.deep.equal([TASK_COMPLETE, 1, true]);
        await assign(view());
        expect(host.records()).to.deep.equal([]);
      });

      it("is restarted by its policy after a power loss, without managers", async () => {
        const known = await start(always);
        await restartAgent(() => Promise.all([damage(path("task.bin")), host.runtime.remove("box")]));
        await resume(view(known));
        expect(status()).to.include({ state: TASK_RUNNING, restarts: 1 });
        expect([starts(), existsSync(path("written"))]).to.deep.equal([2, true]);
      });

      it("is removed if the managers don't have it", async () => {
        await start(once);
        await restartAgent(() => damage(path("task.bin")));
        await runner.removeAll();
        expect([host.records(), await states(), [...host.mounts]]).to.deep.equal([[], [], []]);
      });
    });

  for (const [what, task, state, more] of [
    ["does not run twice", once, TASK_FAILED, 0],
    ["follows its restart policy", always, TASK_RUNNING, 1],
  ] as const)
    it(`${what}, wherever a power loss has cut its record`, async () => {
      const known = await start(task);
      const whole = readFileSync(path("task.bin"));
      for (let lost = 0; lost < whole.length; lost += 20) {
        const before = starts();
        await restartAgent(() => {
          writeFileSync(path("task.bin"), whole.subarray(0, whole.length - lost));
          return host.runtime.remove("box");
        });
        await resume(view());
        await assign(view(known));
        expect([status().state, starts() - before], `${lost} bytes lost`).to.deep.equal([state, more]);
        expect(existsSync(path("written"))).to.equal(true);
      }
    });

  for (const [what, saved] of [
    ["lacks it", view()],
    ["has its earlier run", view(container(1, { desiredState: TASK_SHUTDOWN }))],
  ] as const)
    it(`runs on, and is restarted, if the saved view ${what}`, async () => {
      await start(container(2, { spec: always.spec }));
      await restartAgent();
      await resume(saved);
      expect([starts(), await states()]).to.deep.equal([1, ["running"]]);
      host.runtime.exit("box", 1);
      await passDelays();
      expect(status()).to.include({ state: TASK_RUNNING, run: 2, restarts: 1 });
    });

  it("is not brought back by the saved view after it was removed", async () => {
    await start(always);
    await assign(view());
    await restartAgent();
    await resume(view(always));
    expect([starts(), host.records()]).to.deep.equal([1, []]);
  });

  for (const [what, next] of [
    ["stopped", view({ ...always, desiredState: TASK_SHUTDOWN })],
    ["removed", view()],
  ] as const)
    it(`is not restarted by the saved view if it was being ${what}`, async () => {
      const known = await start(always);
      host.crashAfter(2);
      await assign(next);
      await restartAgent();
      await resume(view(known));
      expect([status().state, starts()]).to.deep.equal([TASK_SHUTDOWN, 1]);
    });

  it("is neither disconnected nor restarted by a saved view that lacks its network", async () => {
    const known = await start(container(1, { spec: always.spec, attachments: [{ networkId: "new" }] }));
    await restartAgent();
    expect(runner.withRecords(view())).to.equal(undefined);
    await restartAgent(() => host.runtime.remove("box"));
    await resume(view());
    expect(starts()).to.equal(1);
    await assign(view(known));
    expect([status().state, starts()]).to.deep.equal([TASK_RUNNING, 2]);
  });

  const failures: Record<string, () => DeepPartial<Task> | undefined> = {
    image: () => ({ spec: { container: { image: "missing:1" } } }),
    hostname: () => ({ spec: { container: { image: "app:1", hostname: "a b" } } }),
    namespace: () => ({ networkOwner: "gone" }),
    creation: () => void host.runtime.fail("create", "box"),
    program: () => void host.runtime.fail("start", "box"),
  };
  for (const [what, fail] of Object.entries(failures))
    it(`holds nothing but its files after its ${what} has failed a start, and can be started again`, async () => {
      await start(container(1, fail()));
      expect(status().state).to.be.oneOf([TASK_FAILED, TASK_REJECTED]);
      expect(status()).to.include({ pid: 0, startedAt: 0 });
      expect([await states(), [...host.mounts], [...host.wired()], runner.holders()].flat()).to.deep.equal([]);
      await assign(view(container(2)));
      expect([status().state, status().error, existsSync(path("written"))]).to.deep.equal([TASK_RUNNING, "", true]);
    });
});
