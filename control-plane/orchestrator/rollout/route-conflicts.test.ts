import { expect } from "chai";
import { createFakeCluster, makeSpec, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { FailureAction, Network, TaskState, TaskStatus, UpdateState } from "#proto/gen/types.ts";

/** The service web after an update has failed that gave up a.test. Meanwhile another service got `taken`. */
const afterFailure = (taken: string) => {
  const cluster = createFakeCluster(1, 2);
  const deploy = (name: string, host: string): void => {
    const update = { parallelism: 1, failureAction: FailureAction.FAILURE_ROLLBACK, monitorMs: 60_000 };
    const task = { container: { image: "localhost/web:1", env: { host } } };
    const spec = makeSpec(name, 1, task, { update, routes: [{ host, port: 80, scheme: "https" }] });
    cluster.commit((tx) => setSpec(tx, name, spec));
    cluster.settle(3_000);
  };
  const ingress = { id: "ingress", spec: { driver: "overlay", ingress: true }, subnets: [{ subnet: "10.9.0.0/24" }] };
  cluster.commit((tx) => tx.put("network", Network.fromPartial(ingress)));
  deploy("web", "a.test");
  deploy("web", "b.test");
  deploy("other", taken);
  const task = cluster.tasks().find(({ spec }) => spec.container.env.host === "b.test");
  const status = TaskStatus.fromPartial({ state: TaskState.TASK_FAILED, at: cluster.now, exitCode: 1 });
  cluster.commit((tx) => tx.put("task", { ...task, status }));
  cluster.settle(3_000);
  return cluster.state.get("service", "web");
};

describe("an automatic rollback", () => {
  it("restores a route that is free", () => expect(afterFailure("c.test").spec.routes[0].host).to.equal("a.test"));

  it("pauses if another service has taken the route", () => {
    const { updateStatus } = afterFailure("a.test");
    expect(updateStatus.state).to.equal(UpdateState.UPDATE_PAUSED);
    expect(updateStatus.message).to.contain("services other and web both claim the route a.test");
  });
});
