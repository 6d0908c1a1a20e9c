import { expect } from "chai";
import * as ops from "#control-plane/operations/index.ts";
import { deleteRetiredNetworks } from "#control-plane/operations/networks/networks.ts";
import { refused, report, running, start } from "#control-plane/operations/testing/container-fixture.ts";
import { cluster, commit, ctx, joins, named, service } from "#control-plane/operations/testing/network-fixture.ts";
import type { State } from "#control-plane/state/types.ts";
import { ClusterSpec, NodeAvailability, SharedFileSpec, TaskState } from "#proto/gen/types.ts";

const close = (state: State) =>
  commit(state, (tx) => ops.closeCluster(tx, ctx, { worker: "new-worker", manager: "new-manager" }));
const open = (state: State, spec: Parameters<typeof ClusterSpec.fromPartial>[0] = {}) =>
  commit(state, (tx) => ops.openCluster(tx, ctx, { spec: ClusterSpec.fromPartial(spec), freshKey: "key" }));

describe("private cluster", () => {
  it("keeps containers and their networks, and loses what only clusters have", () => {
    const state = cluster();
    const box = report(state, start(state, running("box")), TaskState.TASK_RUNNING);
    commit(state, (tx) => {
      ops.createService(tx, ctx, { spec: service("web", [{ target: "back" }]) });
      const spec = SharedFileSpec.fromPartial({ annotations: { name: "s" }, secret: true, data: Buffer.from("x") });
      ops.createFile(tx, ctx, { spec });
      const node = tx.get("node", "node1")!;
      tx.put("node", { ...node, spec: { ...node.spec!, availability: NodeAvailability.DRAIN } });
    });
    close(state);
    commit(state, (tx) => deleteRetiredNetworks(tx));
    expect(state.cluster()).to.deep.include({ private: true, joinTokenWorker: "new-worker" });
    expect(ops.selectServices(state, [])).to.deep.equal([]);
    expect(ops.selectFiles(state, "secret", [])).to.deep.equal([]);
    expect(state.get("task", box.id)!.desiredState).to.equal(TaskState.TASK_RUNNING);
    expect(named(state, "bridge").pendingDelete).to.equal(false);
    expect(state.get("node", "node1")!.spec!.availability).to.equal(NodeAvailability.ACTIVE);
    expect(start(state, running("next")).nodeId).to.equal("node1");
  });

  it("can be opened again at once, with other settings", () => {
    const state = cluster();
    expect(refused(() => open(state)).code).to.equal("conflict");
    close(state);
    const { spec, unlockKey } = open(state, { name: "two", poolsV4: ["10.9.0.0/16"], autolock: true });
    expect([spec!.name, spec!.poolsV4, spec!.heartbeatMs, unlockKey]).to.deep.equal([
      "two",
      ["10.9.0.0/16"],
      5_000,
      "key",
    ]);
    expect(state.cluster()!.private).to.equal(false);
    expect(state.ingressNetwork()!.pendingDelete).to.equal(false);
  });

  it("has a single node", () => {
    const state = cluster();
    joins(state, "node2", "beta");
    expect(refused(() => close(state)).reason).to.equal("it has other nodes");
  });
});
