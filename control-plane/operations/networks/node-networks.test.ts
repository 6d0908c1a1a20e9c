import { expect } from "chai";
import * as ops from "#control-plane/operations/index.ts";
import { refused, report, running, start } from "#control-plane/operations/testing/container-fixture.ts";
import {
  cluster,
  commit,
  create,
  ctx,
  joins,
  network,
  service,
} from "#control-plane/operations/testing/network-fixture.ts";
import type { State } from "#control-plane/state/types.ts";
import { type Network, NetworkSpec, NodeState, TaskState } from "#proto/gen/types.ts";
import { deleteRetiredNetworks } from "./networks.ts";

const createOn = (state: State, node: string, name: string, more: object = {}): Network =>
  commit(state, (tx) =>
    ops.createNetwork(tx, ctx, {
      spec: NetworkSpec.fromPartial({ annotations: { name }, driver: "bridge", ipv4: true, node, ...more }),
    }),
  );
const subnetOf = (created: Network): string => created.subnets[0]!.subnet;

describe("networks of a node", () => {
  const twoNodes = (): State => {
    const state = cluster();
    joins(state, "node2", "beta");
    return state;
  };

  it("have the same names and subnets on several nodes", () => {
    const state = twoNodes();
    const first = createOn(state, "alpha", "app_default");
    const second = createOn(state, "beta", "app_default");
    expect(first.spec!.node).to.equal("node1");
    expect([subnetOf(first), subnetOf(second)]).to.deep.equal(["172.16.0.0/16", "172.16.0.0/16"]);
    expect(subnetOf(createOn(state, "alpha", "other"))).to.equal("172.18.0.0/16");
    expect(refused(() => createOn(state, "alpha", "app_default")).code).to.equal("name_conflict");
    expect(refused(() => createOn(state, "alpha", "bridge")).code).to.equal("name_conflict");
  });

  it("have the same names of bridges on several nodes", () => {
    const state = twoNodes();
    const options = { "com.docker.network.bridge.name": "br-app" };
    createOn(state, "alpha", "app", { options });
    createOn(state, "beta", "app", { options });
    const again = refused(() => createOn(state, "beta", "other", { options }));
    expect(again.reason).to.equal("the bridge of network app is already named br-app");
    expect(refused(() => create(state, network("wide", { driver: "bridge", options }))).field).to.equal(again.field);
  });

  it("don't overlap those of the cluster", () => {
    const state = twoNodes();
    const ipam = [{ subnet: "172.28.0.0/16" }];
    for (const node of ["alpha", "beta"])
      expect(subnetOf(createOn(state, node, "own", { ipam }))).to.equal(ipam[0]!.subnet);
    const overlaps = refused(() => create(state, network("wide", { ipam: [{ subnet: "172.28.5.0/24" }] })));
    expect(overlaps.reason).to.equal("172.28.5.0/24 overlaps 172.28.0.0/16 of network own of node alpha");
    const own = refused(() => createOn(state, "alpha", "app", { ipam: [{ subnet: "10.77.0.0/16" }] }));
    expect(own.reason).to.equal("10.77.0.0/16 overlaps 10.77.0.0/24 of network back");
  });

  it("are found by their containers under their names, and are refused to others", () => {
    const state = twoNodes();
    const networks = ["alpha", "beta"].map((node) => createOn(state, node, "app"));
    for (const [i, node] of ["alpha", "beta"].entries()) {
      const task = start(state, running(`web${i}`, [{ target: "app" }], { node }));
      expect(task.attachments.map(({ networkId }) => networkId)).to.deep.equal([networks[i]!.id]);
    }
    const other = refused(() => start(state, running("x", [{ target: networks[1]!.id }])));
    expect(other.reason).to.equal("network app belongs to node beta, so only containers there can use it");
    const ofService = refused(() =>
      commit(state, (tx) => ops.createService(tx, ctx, { spec: service("s", [{ target: networks[0]!.id }]) })),
    );
    expect(ofService.reason).to.contain("network app belongs to node alpha");
    expect(refused(() => ops.resolveNetwork(state, "app")).reason).to.contain("matches 2 of them");
    const overlay = refused(() => createOn(state, "alpha", "wide", { driver: "overlay" }));
    expect(overlay.field).to.equal("node");
  });

  it("connect running containers of the node", () => {
    const state = twoNodes();
    createOn(state, "alpha", "app");
    const own = createOn(state, "beta", "app");
    const task = report(state, start(state, running("web", [], { node: "beta" })), TaskState.TASK_RUNNING);
    const input = { network: "app", task: "web", config: undefined };
    const connected = commit(state, (tx) => ops.connectNetwork(tx, ctx, input));
    expect(connected.attachments.map(({ networkId }) => networkId)).to.include(own.id);
    expect(connected.id).to.equal(task.id);
  });

  it("are removed with the node", () => {
    const state = twoNodes();
    const { id } = createOn(state, "beta", "app");
    const kept = createOn(state, "alpha", "app");
    commit(state, (tx) => ops.setNodeState(tx, ctx, "node2", NodeState.NODE_DOWN, "gone"));
    commit(state, (tx) => ops.removeNode(tx, ctx, { ref: "beta", force: false, members: [] }));
    commit(state, (tx) => deleteRetiredNetworks(tx));
    expect([state.get("network", id), state.get("network", kept.id)?.id]).to.deep.equal([undefined, kept.id]);
  });
});
