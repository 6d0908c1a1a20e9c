import { expect } from "chai";
import * as ops from "#control-plane/operations/index.ts";
import { rolloutOf } from "#control-plane/orchestrator/rollout/progress.ts";
import { createFakeCluster } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { RolloutPhase } from "#proto/gen/control.ts";
import { Network, ServiceMode, ServiceSpec } from "#proto/gen/types.ts";

const spec = (version: string): ServiceSpec =>
  ServiceSpec.fromPartial({
    annotations: { name: "job" },
    serviceMode: ServiceMode.REPLICATED_JOB,
    replicas: 2,
    task: { container: { image: "localhost/web:1", env: { version } } },
  });

describe("updates and rollbacks of jobs", () => {
  it("are over when the tasks of an update have succeeded, and at once for a rollback", () => {
    const cluster = createFakeCluster(1, 2);
    const job = () => cluster.state.serviceByName("job")!;
    const phase = (): RolloutPhase =>
      rolloutOf({ tx: cluster.state, service: job() }, cluster.tasks(job().id), cluster.now).phase;
    const runs = (): void => {
      cluster.fate = () => "run";
      cluster.settle();
      expect(phase()).to.equal(RolloutPhase.ROLLOUT_WORKING);
      cluster.fate = () => "complete";
      cluster.settle();
      expect(phase()).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
    };
    cluster.commit((tx) => {
      const bridge = { annotations: { name: "bridge" }, driver: "bridge" };
      tx.put("network", Network.fromPartial({ id: "bridge", predefined: true, spec: bridge }));
      ops.createService(tx, cluster.ctx, { spec: spec("1") });
    });
    runs();
    for (const wanted of [spec("2"), undefined]) {
      cluster.commit((tx) => {
        const { id, meta } = job();
        const rollback = wanted === undefined;
        ops.updateService(tx, cluster.ctx, { id, version: meta!.version, spec: wanted, rollback });
      });
      if (wanted !== undefined) runs();
    }
    cluster.settle();
    expect([phase(), cluster.tasks(job().id).length]).to.eql([RolloutPhase.ROLLOUT_ARRIVED, 4]);
  });
});
