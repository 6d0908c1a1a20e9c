import { expect } from "chai";
import { seededRandom } from "#base/random.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { versionWarnings } from "#control-plane/api/quorum/status.ts";
import * as ops from "#control-plane/operations/index.ts";
import { leaveNode } from "#control-plane/operations/nodes/nodes.ts";
import { clusterVersion } from "#control-plane/state/node-versions.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { Cluster, Node, NodeDescription, NodeState, Service, SharedFile, Task } from "#proto/gen/types.ts";
import { CLUSTER_VERSION } from "#proto/versions.ts";

const FORMAT_1 = { engineVersion: "0.1.0" };
const FORMAT_2 = { engineVersion: "0.1.0", cgroupFeatures: {} };
const TODAY = { engineVersion: "0.2.0", clusterVersion: CLUSTER_VERSION };
const ULIMITS = { ulimits: [{ name: "nofile", soft: 100, hard: 100 }] };

const describeNode = (hostname, description) => (tx) =>
  tx.put(
    "node",
    Node.fromPartial({ ...tx.get("node", hostname), id: hostname, description: { hostname, ...description } }),
  );
const putService = (container) => (tx) =>
  tx.put(
    "service",
    Service.fromPartial({
      ...tx.get("service", "s"),
      id: "s",
      spec: { annotations: { name: "web" }, task: { container } },
    }),
  );
const putSecret = (tx) =>
  tx.put("file", SharedFile.fromPartial({ id: "f", spec: { annotations: { name: "key" }, secret: true } }));

/** A cluster that an earlier version has created, so it has no required version. */
const setup = async (nodes, ...earlier) => {
  const replicated = createReplicatedState(createState(), createManualClock(), seededRandom(1));
  const log = createMemoryLog(replicated.machine);
  replicated.attach(log);
  for (const operation of earlier) await replicated.write(operation);
  await replicated.write((tx) => {
    tx.put("cluster", Cluster.fromPartial({ id: "c" }));
    for (const [name, description] of Object.entries(nodes)) describeNode(name, description)(tx);
  });
  const refusal = async (operation, how) => {
    const entries = log.entries.length;
    const error = await replicated.write(operation, how).then(
      () => expect.fail("it was accepted"),
      (thrown) => thrown,
    );
    expect(log.entries).to.have.length(entries);
    expect(error.code).to.equal("unsupported");
    return error.message;
  };
  return { write: replicated.write, state: replicated.state, refusal };
};

describe("the cluster version", () => {
  for (const [nodes, version] of [
    [{ a: TODAY, b: TODAY }, CLUSTER_VERSION],
    [{ a: TODAY, b: FORMAT_2 }, 2],
    [{ a: FORMAT_1, b: FORMAT_2, c: TODAY }, 1],
    [{ a: TODAY, joining: {} }, CLUSTER_VERSION],
    [{ describedToAnOldLeader: { engineVersion: "0.2.0" } }, 3],
  ])
    it(`is ${version} with the nodes ${JSON.stringify(nodes)}`, async () => {
      expect(clusterVersion((await setup(nodes)).state)).to.equal(version);
    });

  it("refuses newer tables and settings with the names of the nodes that are behind, also in plans", async () => {
    const { refusal } = await setup({ a: TODAY, b: FORMAT_1, c: FORMAT_2, d: FORMAT_1 });
    const behind = "and these nodes are behind: b, d. Upgrade them with `tsctl cluster upgrade`";
    expect(await refusal(putSecret)).to.contain(`secret key: cluster version 2 is needed for it, ${behind}`);
    for (const how of [{}, { isPlan: true }])
      expect(await refusal(putService(ULIMITS), how)).to.contain(
        `service web: cluster version 2 is needed for task.container.ulimits, ${behind}`,
      );
    const container = Task.fromPartial({ id: "t", name: "box", spec: { container: { privileged: true } } });
    expect(await refusal((tx) => tx.put("task", container))).to.match(/^container box: .*privileged/);
  });

  it("accepts what all nodes have, and changes of objects that had a newer setting before", async () => {
    const { write, state, refusal } = await setup({ a: TODAY, b: FORMAT_1 }, putService(ULIMITS));
    await write(putService({ ...ULIMITS, image: "web:2" }));
    expect(state.get("service", "s").spec.task.container.image).to.equal("web:2");
    expect(state.cluster().requiredVersion).to.equal(undefined);
    expect(await refusal(putService({ ...ULIMITS, groups: ["adm"] }))).to.contain("for task.container.groups, and");
  });

  it("waits for a node that is down, but not for one that has left", async () => {
    const { write, state, refusal } = await setup({ a: TODAY, b: FORMAT_1 });
    await write((tx, ctx) => ops.setNodeState(tx, ctx, "b", NodeState.NODE_DOWN, "no heartbeat"));
    await refusal(putSecret);
    expect(versionWarnings(state)).to.have.length(1);
    expect(versionWarnings(state)[0]).to.match(/^b is behind/);
    await write((tx, ctx) => ops.setNodeState(tx, ctx, "b", NodeState.NODE_READY, ""));
    await write((tx, ctx) => leaveNode(tx, ctx, "b"));
    await write(putSecret);
    expect(versionWarnings(state)).to.deep.equal([]);
  });

  it("lets a node go back to an older version until something newer is used", async () => {
    const { write, state } = await setup({ a: TODAY, b: FORMAT_1 });
    const admit = (description) => () => ops.checkNodeVersion(state, NodeDescription.fromPartial(description));
    await write(describeNode("b", TODAY));
    expect(admit(FORMAT_1)).not.to.throw();
    await write(putSecret);
    expect(admit(FORMAT_1)).to.throw("this node has cluster version 1, but the cluster needs at least 2");
    expect(admit(FORMAT_2)).not.to.throw();
  });
});
