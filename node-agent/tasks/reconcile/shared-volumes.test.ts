import { expect } from "chai";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { createFakeHost, fakeTask, settle } from "#node-agent/tasks/reconcile/testing/fake-host.ts";
import { Task, TaskState } from "#proto/gen/types.ts";

const replica = (id: string, slot: number, serviceName = "db", readOnly = false): Task => {
  const container = { image: "app:1", mounts: [{ type: "volume", source: "data", target: "/d", readOnly }] };
  return Task.fromPartial({ ...fakeTask(id), name: `${serviceName}.${slot}`, serviceName, slot, spec: { container } });
};

describe("a second task on the volume of a replica", () => {
  let host: ReturnType<typeof createFakeHost>;
  let assign: (...tasks: Task[]) => Promise<void>;
  const first = replica("old", 1);
  beforeEach(async () => {
    host = createFakeHost();
    const { runner } = await host.agent();
    assign = (...tasks) => {
      runner.assign({ ...emptyView, tasks: new Map(tasks.map((task) => [task.id, task])) });
      return settle();
    };
    await assign(first);
  });
  afterEach(() => host.close());
  const outcome = () => {
    const { state, warning } = host.reports.findLast(({ taskId }) => taskId === "new")!.status!;
    return [state, warning];
  };

  for (const [what, task, warning] of [
    ["another slot", replica("new", 2), "shares volume data with db.1"],
    ["the same slot", replica("new", 1), "started while the former task was using volume data"],
    ["another service", replica("new", 1, "backup"), undefined],
    ["a read-only mount", replica("new", 2, "db", true), undefined],
  ] as const)
    it(`runs ${warning ? "with" : "without"} a warning if it has ${what}`, async () => {
      await assign(first, task);
      expect(outcome()).to.deep.equal([TaskState.TASK_RUNNING, warning]);
    });

  for (const [what, serviceName] of [
    ["a former task of its slot", "db"],
    ["the task of a removed service", "renamed"],
  ])
    it(`waits for ${what} that is being stopped`, async () => {
      host.runtime.fail("stop", "old");
      await assign(replica("new", 1, serviceName));
      expect(host.runtime.calls).not.to.include("start new");
      host.runtime.exit("old", 0);
      await settle();
      expect(outcome()).to.deep.equal([TaskState.TASK_RUNNING, undefined]);
    });
});
