import { expect } from "chai";
import { newWireGuardKey } from "#base/node/wireguard-key.ts";
import * as ops from "#control-plane/operations/index.ts";
import { addVpnClient } from "#control-plane/operations/networks/vpn-clients.ts";
import { refused } from "#control-plane/operations/testing/container-fixture.ts";
import { cluster, commit, create, ctx, network, service } from "#control-plane/operations/testing/network-fixture.ts";
import type { State } from "#control-plane/state/types.ts";
import { AddVpnClientRequest } from "#proto/gen/control.ts";
import { Node, NodeState, PortProtocol, TaskState } from "#proto/gen/types.ts";

describe("adding VPN clients", () => {
  let state: State;
  const changeNode = (change: (node: Node) => object): void =>
    commit(state, (tx) => {
      const node = tx.get("node", "node1")!;
      tx.put("node", Node.fromPartial({ ...node, ...change(node) }));
    });
  const setProblem = (wireguard: string): void =>
    changeNode(({ description }) => ({ description: { ...description, capabilities: { wireguard, policy: "" } } }));
  const add = (more: Partial<AddVpnClientRequest> = {}) => {
    const request = { name: "laptop", networks: ["back"], publicKey: newWireGuardKey(), ...more };
    return commit(state, (tx) => addVpnClient(tx, ctx, AddVpnClientRequest.fromPartial(request)));
  };
  const refusal = (more: Partial<AddVpnClientRequest> = {}): string => {
    const { field, reason, remedy } = refused(() => add(more));
    return `${field}: ${reason}. ${remedy}`;
  };
  beforeEach(() => {
    state = cluster();
    setProblem("");
  });

  it("assigns a task that may connect to nothing without rules", () => {
    const { task, ...rest } = add({ lifetimeMs: 5 });
    expect(rest).to.deep.include({ endpoint: "192.0.2.9:4794", subnets: ["10.77.0.0/24"], domains: ["back.internal"] });
    expect(task!.vpn!.expiresAt).to.equal(ctx.now + 5);
    expect(task!.spec!.policy!.allowTo).to.deep.equal({ rules: [] });
  });

  it("uses a public IPv6 address", () => {
    changeNode(({ spec }) => ({ spec: { ...spec, publicAddr: "2001:db8::1" } }));
    expect(add().endpoint).to.equal("[2001:db8::1]:4794");
  });

  it("gives each client its own addresses", () => {
    const indexes = Array.from({ length: 200 }, (_, i) => add({ name: `c${i}` }).task!.vpn!.index);
    expect(new Set(indexes).size).to.equal(200);
  });

  it("refuses wrong and duplicate keys and names", () => {
    const { publicKey } = add().task!.vpn!;
    expect(refusal()).to.match(/^name: .*tsctl vpn rm laptop/);
    expect(refusal({ name: "a b" })).to.include("name: ");
    expect(refusal({ name: "phone", publicKey })).to.match(/^publicKey: VPN client laptop has this key/);
    for (const wrong of ["", "abc", `${publicKey}\n`, `${"A".repeat(43)}=`])
      expect(refusal({ name: "phone", publicKey: wrong })).to.match(/^publicKey: .*wg pubkey/);
  });

  it("refuses networks to which the client can't have a route", () => {
    for (const name of ["bridge", "host", "ingress"]) expect(refusal({ networks: [name] })).to.match(/^networks: /);
    create(state, network("clash", { ipam: [{ subnet: "198.18.130.0/24" }] }));
    expect(refusal({ networks: ["clash"] })).to.match(/^networks: .*overlaps 198.18.128.0\/18.*another subnet/);
    changeNode(({ spec }) => ({ spec: { ...spec, publicAddr: "10.77.0.9" } }));
    expect(refusal()).to.include("the address that the client dials");
  });

  it("refuses a node without WireGuard", () => {
    setProblem("the kernel has no module wireguard. Install a replacement");
    expect(refusal()).to.match(/^node: alpha .*no module wireguard. Install/);
  });

  it("refuses a node behind NAT", () => {
    changeNode(() => ({ tunnel: { address: "198.18.192.2", lanAddr: "192.168.1.5" } }));
    expect(refusal({ node: "alpha" })).to.match(/^node: .*behind NAT.*--public-addr/);
  });

  it("keeps the client's network and port", () => {
    add();
    const removal = refused(() => ops.removeNetwork(state.begin(), ctx, { ref: "back", whenLeft: false }));
    expect(removal.reason).to.include("tsctl vpn rm laptop");
    const spec = service("s", [], {
      endpointMode: 0,
      ports: [{ protocol: PortProtocol.UDP, target: 1, published: 4794 }],
    });
    expect(refused(() => ops.createService(state.begin(), ctx, { spec })).reason).to.include("VPN clients");
  });

  it("records a removal while the node is down", () => {
    const { id } = add().task!;
    changeNode(({ status }) => ({ status: { ...status, state: NodeState.NODE_DOWN } }));
    commit(state, (tx) => ops.removeContainer(tx, ctx, { ref: id, force: true }));
    expect(state.get("task", id)!.desiredState).to.equal(TaskState.TASK_REMOVE);
  });
});
