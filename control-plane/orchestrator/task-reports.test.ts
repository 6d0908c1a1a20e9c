import { expect } from "chai";
import { applyTaskStatuses } from "#control-plane/operations/index.ts";
import { ImageTransfer, TaskState, TaskStatus } from "#proto/gen/types.ts";
import { rolloutOf } from "./rollout/progress.ts";
import { createFakeCluster, makeSpec, setSpec } from "./testing/fake-cluster.ts";

describe("reports about a task in its rollout", () => {
  const deployed = () => {
    const cluster = createFakeCluster(1, 1);
    cluster.commit((tx) => setSpec(tx, "web", makeSpec("web", 1)));
    cluster.control();
    return (afterMs: number, status: Partial<TaskStatus>) => {
      cluster.now += afterMs;
      const { id: taskId, nodeId } = cluster.tasks()[0]!;
      const update = { taskId, status: TaskStatus.fromPartial(status), addresses: [] };
      cluster.commit((tx) => applyTaskStatuses(tx, cluster.ctx, nodeId, [update]));
      return rolloutOf(
        { tx: cluster.state, service: cluster.state.get("service", "web")! },
        cluster.tasks(),
        cluster.now,
      );
    };
  };

  it("don't restart the monitor time of a running task", () => {
    const report = deployed();
    const { stableInMs } = report(0, { state: TaskState.TASK_RUNNING, pid: 1 });
    const later = report(1_000, { state: TaskState.TASK_RUNNING, pid: 1, oomKills: { count: 1, lastAt: 1 } });
    expect(later.stableInMs).to.equal(stableInMs - 1_000);
  });

  it("show a transfer as progress, and not as a failure", () => {
    const transfer = ImageTransfer.fromPartial({ image: "web:1", source: "n2", fromNode: true, receivedBytes: 3e6 });
    const rollout = deployed()(0, { state: TaskState.TASK_STARTING, transfer });
    const progress = "pulling web:1 from node n2: 3.0 MB";
    expect([rollout.progress, rollout.slots[0]!.progress, rollout.failing]).to.deep.equal([progress, progress, 0]);
  });
});
