import { expect } from "chai";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { createFakeHost, fakeTask, settle } from "#node-agent/tasks/reconcile/testing/fake-host.ts";
import { Task, TaskState } from "#proto/gen/types.ts";

describe("a task whose image has policy labels", () => {
  let host: ReturnType<typeof createFakeHost>;
  afterEach(() => host.close());

  it("runs with a warning", async () => {
    host = createFakeHost();
    const { runner } = await host.agent();
    const task = Task.fromPartial({ ...fakeTask("a"), spec: { container: { image: "labelled:1" } } });
    runner.assign({ ...emptyView, tasks: new Map([[task.id, task]]) });
    await settle();
    const { state, warning } = host.reports.at(-1)!.status!;
    expect(state).to.equal(TaskState.TASK_RUNNING);
    expect(warning).to.contain("the image's labels org.tswarm.policy.* have no effect");
  });
});
