import { expect } from "chai";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { TaskState } from "#proto/gen/types.ts";
import { bundlesOf } from "./bundles.ts";

describe("the bundles of a pass", () => {
  it("keep the end of a task with the creation of its successor, and each slot apart", () => {
    const c = operatedCluster(1);
    c.create("db", { replicas: 2 });
    c.settle();
    const [removed, stopped] = c.running("db");
    const tx = c.cluster.state.begin();
    tx.delete("task", removed.id);
    tx.put("task", { ...stopped, desiredState: TaskState.TASK_SHUTDOWN });
    for (const task of [removed, stopped])
      tx.put("task", { ...task, id: `after-${task.id}`, meta: undefined, attachments: [] });
    const bundles = bundlesOf(tx.changes(), c.cluster.state);
    const tasks = bundles.map((bundle) => bundle.filter(({ table }) => table === "task").map(({ id }) => id));
    expect(tasks).to.have.deep.members([removed, stopped].map(({ id }) => [id, `after-${id}`]));
  });
});
