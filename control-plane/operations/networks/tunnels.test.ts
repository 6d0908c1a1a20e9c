import { expect } from "chai";
import { takenPrefixes } from "#control-plane/allocator/taken.ts";
import {
  applyNodeSession,
  registerNode,
  removeNode,
  setNodeState,
  updateNode,
} from "#control-plane/operations/nodes/nodes.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { Cluster, NodeAvailability, NodeDescription, NodeRole, NodeState, Task } from "#proto/gen/types.ts";
import { awaitsTunnel, dataPathAddress, dialledAddress, usesTunnel } from "#proto/model/tunnel.ts";
import { managerAddressFor, tunnelPeerOf, tunnelSettingsOf } from "#specs/network/tunnels.ts";
import { settleTunnels } from "./tunnels.ts";
import { strandedClients } from "./vpn-clients.ts";

describe("the tunnels in the state", () => {
  let world = null;
  const node = (id) => world.state.get("node", id);
  const write = (operation) => {
    world.run((tx) => operation(tx, world.ctx));
    world.run(settleTunnels);
  };
  const report = (id, tunnel) =>
    write((tx, ctx) => {
      const description = NodeDescription.fromPartial({
        ...node(id).description,
        tunnel: { publicKey: `key ${id}`, ...tunnel },
      });
      applyNodeSession(tx, ctx, id, { description, addr: undefined });
    });
  const connect = (id, addr, source = addr, wireguard = "", filters = "") => {
    const description = NodeDescription.fromPartial({
      hostname: id,
      addresses: [`${addr}/32`],
      capabilities: { wireguard, "dns-filter": filters },
    });
    write((tx, ctx) => applyNodeSession(tx, ctx, id, { description, addr, source }));
  };
  const add = (id, addr, more = {}) => {
    write((tx, ctx) => registerNode(tx, ctx, { id, hostname: id, role: NodeRole.WORKER, addr, ...more }));
    connect(id, addr, more.sourceAddr);
    report(id);
  };
  const addHome = (id) => add(id, "192.168.1.10", { tunnel: true, sourceAddr: "192.0.2.200" });
  const update = (id, change) =>
    write((tx, ctx) =>
      updateNode(tx, ctx, { id, version: node(id).meta.version, spec: { ...node(id).spec, ...change } }),
    );
  const relay = () => [...world.state.all("node")].flatMap(({ id, tunnel }) => (tunnel.isRelay ? id : [])).join();

  beforeEach(() => {
    world = operatedCluster(0);
    world.run((tx) => tx.put("cluster", tx.cluster() ?? Cluster.fromPartial({ id: "c", spec: {} })));
    add("boss", "192.0.2.1", { role: NodeRole.MANAGER });
    add("server", "192.0.2.2");
  });

  it("give a node its address when it joins, and leave the relay to the next pass", () => {
    addHome("a");
    world.run((tx) => tx.put("node", { ...node("server"), tunnel: { ...node("server").tunnel, isRelay: false } }));
    const joiner = { id: "b", hostname: "b", role: NodeRole.WORKER, addr: "192.0.2.3", tunnel: true };
    world.run((tx) => registerNode(tx, world.ctx, joiner));
    expect([node("b").tunnel.address, relay()]).to.eql(["198.18.192.4", ""]);
  });

  it("give nodes behind NAT addresses of their own, which a leader in their LAN keeps", () => {
    for (const id of ["a", "b"]) addHome(id);
    connect("a", "192.168.1.10");
    expect(["a", "b", "server"].map((id) => node(id).status.addr)).to.eql([
      "198.18.192.3",
      "198.18.192.4",
      "192.0.2.2",
    ]);
    expect(() => update("a", { tunnel: false })).to.throw("behind NAT");
  });

  it("move a member only when it has reported that its tunnel works, and end with the last one", () => {
    update("server", { tunnel: true });
    expect(dataPathAddress(node("server"))).to.equal("192.0.2.2");
    report("server", { hasConnected: true });
    expect(dataPathAddress(node("server"))).to.equal("198.18.192.2");
    write((tx, ctx) => removeNode(tx, ctx, { ref: "server", force: true, members: [] }));
    expect([node("boss").tunnel, world.state.cluster().tunnels]).to.eql([undefined, undefined]);
  });

  it("begin with the second node of a cluster that has the setting, whose subnet is kept free", () => {
    write((tx, ctx) => removeNode(tx, ctx, { ref: "server", force: true, members: [] }));
    write((tx) => tx.put("cluster", { ...tx.cluster(), spec: { ...tx.cluster().spec, tunnel: true } }));
    connect("boss", "192.0.2.1", "192.0.2.1", "wg is missing");
    update("boss", { tunnel: true });
    expect([node("boss").tunnel, world.state.cluster().tunnels]).to.eql([undefined, undefined]);
    expect(takenPrefixes(world.state, "").map(({ prefix }) => prefix)).to.include("198.18.192.0/18");
    write((tx, ctx) => registerNode(tx, ctx, { id: "new", hostname: "new", role: NodeRole.WORKER, addr: "192.0.2.3" }));
    expect(usesTunnel(node("boss"), node("new"))).to.equal(true);
    expect(["boss", "new"].map((id) => awaitsTunnel(node(id)))).to.eql([false, true]);
  });

  it("leave a member its path and the way back, if only its session is translated", () => {
    add("near", "10.0.0.2", { sourceAddr: "10.9.0.1" });
    for (const tunnel of [true, false]) {
      update("near", { tunnel });
      expect(dataPathAddress(node("near"))).to.equal("10.0.0.2");
    }
  });

  it("refuse a manager that homes can't reach", () => {
    addHome("a");
    add("near", "10.0.0.2");
    expect(() => update("near", { role: NodeRole.MANAGER })).to.throw(/a can't reach.*--public-addr/);
    update("near", { role: NodeRole.MANAGER, publicAddr: "203.0.113.5" });
  });

  it("keep a node with a site on the network of its neighbours without one", () => {
    for (const i of [1, 2]) add(`near${i}`, `10.0.0.${i}`, { tunnel: true });
    const dialled = () => dialledAddress(tunnelPeerOf(node("near2")), tunnelPeerOf(node("near1")));
    update("near1", { site: "cloud", publicAddr: "203.0.113.5" });
    expect(dialled()).to.equal("10.0.0.1");
    update("near2", { site: "office" });
    expect(dialled()).to.equal("203.0.113.5");
  });

  it("are refused while another node lacks WireGuard", () => {
    connect("boss", "192.0.2.1", "192.0.2.1", "the kernel has no module wireguard");
    expect(() => update("server", { tunnel: true })).to.throw(
      /node boss needs WireGuard, but the kernel has no module/,
    );
    expect(world.state.cluster().tunnels).to.equal(undefined);
  });

  it("are refused while a node can't load their filters", () => {
    connect("boss", "192.0.2.1", "192.0.2.1", "", "EPERM");
    expect(() => update("server", { tunnel: true })).to.throw(/node boss needs .* tc filters with eBPF \(EPERM\)/);
  });

  it("stay when a client that does not know them changes a node", () => {
    update("server", { tunnel: true, site: "x", publicAddr: "2001:DB8::1" });
    update("server", { tunnel: undefined, site: undefined, publicAddr: undefined });
    expect(node("server").spec).to.include({ tunnel: true, site: "x", publicAddr: "2001:db8::1" });
  });

  it("name the VPN clients of a node that is removed", () => {
    const client = Task.fromPartial({ id: "t", name: "laptop", nodeId: "server", vpn: { publicKey: "key" } });
    world.run((tx) => tx.put("task", client));
    expect(strandedClients(world.state, node("server")).join()).to.include("tsctl vpn rm laptop");
    expect(strandedClients(world.state, node("boss"))).to.eql([]);
  });

  describe("have an MTU", () => {
    const mtu = () => tunnelSettingsOf(world.state.cluster()).mtu;
    beforeEach(() => update("server", { tunnel: true }));

    it("that fits the smallest link, within the limits", () => {
      expect(mtu()).to.equal(1420);
      for (const [underlayMtu, expected] of [
        [9001, 1420],
        [1460, 1400],
        [1280, 1330],
        [1450, 1390],
      ]) {
        report("server", { underlayMtu });
        report("boss", { underlayMtu: 1500 });
        expect(mtu(), `${underlayMtu}`).to.equal(expected);
      }
      update("boss", { publicAddr: "2001:db8::1" });
      expect(mtu()).to.equal(1370);
    });

    it("that stays while that node is down or starts, and grows when it is removed", () => {
      add("third", "192.0.2.3");
      report("third", { underlayMtu: 1450 });
      write((tx, ctx) => setNodeState(tx, ctx, "third", NodeState.NODE_DOWN, ""));
      expect(mtu()).to.equal(1390);
      connect("third", "192.0.2.3");
      expect(mtu()).to.equal(1390);
      write((tx, ctx) => removeNode(tx, ctx, { ref: "third", force: true, members: [] }));
      expect(mtu()).to.equal(1420);
    });

    it("that the user has stated", () => {
      report("server", { underlayMtu: 1450 });
      write((tx) => tx.put("cluster", { ...tx.cluster(), spec: { ...tx.cluster().spec, tunnelMtu: 1500 } }));
      expect(mtu()).to.equal(1500);
    });
  });

  it("let no node take the key of another", () => {
    addHome("a");
    report("a", { publicKey: "key boss" });
    expect([node("a").tunnel.publicKey, node("boss").tunnel.publicKey]).to.eql(["key a", "key boss"]);
  });

  it("replace the relay when it is missed, drained or gone, and keep it otherwise", () => {
    addHome("a");
    const steps = [
      [() => report("a", { silentNodes: ["boss", "server"] }), "server"],
      [() => report("a", { silentNodes: ["server"] }), "boss"],
      [() => report("a"), "boss"],
      [() => update("boss", { availability: NodeAvailability.DRAIN }), "server"],
      [() => write((tx, ctx) => setNodeState(tx, ctx, "server", NodeState.NODE_DOWN, "")), "boss"],
    ];
    for (const [step, expected] of steps) {
      step();
      expect(relay(), `${step}`).to.equal(expected);
    }
  });

  it("send only the nodes of other sites to a manager's public address", () => {
    addHome("a");
    add("near", "10.0.0.2", { tunnel: true });
    update("boss", { publicAddr: "203.0.113.5" });
    const addresses = ["a", "near", "boss"].map((id) => managerAddressFor(node(id), node("boss"), "10.0.0.1:2377"));
    expect(addresses).to.eql(["203.0.113.5:2377", "10.0.0.1:2377", "10.0.0.1:2377"]);
  });
});
