import { expect } from "chai";
import { applyTaskStatuses } from "#control-plane/operations/nodes/nodes.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { HealthState, UpdateState } from "#proto/gen/types.ts";

let c: ReturnType<typeof operatedCluster>;
const mounts = [{ type: "volume", source: "data", target: "/data" }];
const spec = (version, { replicas = 3, constraints = [] } = {}) => ({
  replicas,
  task: { onUnhealthy: "wait", placement: { constraints }, container: { mounts, env: { version } } },
});
const tasks = () => c.live("kv").sort((a, b) => a.slot - b.slot);
const versions = () => tasks().map((task) => task.spec.container.env.version);
const setHealth = (slot, state) => {
  const { id: taskId, nodeId, status } = tasks()[slot - 1];
  const health = { state, results: [], failingSince: c.cluster.now };
  c.run((tx) => applyTaskStatuses(tx, c.ctx, nodeId, [{ taskId, status: { ...status, health } }]));
  c.cluster.now += 1_000;
};
const fallIll = (...slots) => {
  for (const slot of slots) setHealth(slot, HealthState.HEALTH_UNHEALTHY);
};

describe("tasks that wait for their health", () => {
  beforeEach(() => {
    c = operatedCluster(3);
    c.createUndecided("kv", spec("1"));
    c.settle();
  });

  it("are updated together if they were unhealthy before", () => {
    fallIll(1, 2, 3);
    c.update("kv", spec("2"));
    c.cluster.control();
    expect(versions()).to.deep.equal(["2", "2", "2"]);
  });

  it("keep running if the update has cost them their quorum", () => {
    c.update("kv", spec("2"));
    c.cluster.control();
    c.cluster.now += 1_000;
    fallIll(2, 3);
    c.cluster.control();
    expect(versions()).to.deep.equal(["2", "1", "1"]);
    c.settle();
    expect(versions()).to.deep.equal(["2", "2", "2"]);
  });

  it("are not stopped for a replacement that has no node", () => {
    fallIll(1, 2, 3);
    c.update("kv", spec("2", { constraints: ["node.hostname==none"] }));
    c.settle();
    expect([versions(), c.service("kv").updateStatus.state]).to.deep.equal([
      ["1", "1", "1"],
      UpdateState.UPDATE_PAUSED,
    ]);
  });

  it("keep their slots with data when the service is scaled down", () => {
    fallIll(1);
    c.update("kv", spec("1", { replicas: 2 }));
    c.settle();
    expect(tasks().map(({ slot }) => slot)).to.deep.equal([1, 2]);
  });

  it("begin their monitor time again when they recover", () => {
    fallIll(1);
    const { now } = c.cluster;
    setHealth(1, HealthState.HEALTH_HEALTHY);
    expect(tasks()[0].runningSince).to.equal(now);
  });
});
