import { expect } from "chai";
import { KernelModel } from "#net/exec/kernel-model.ts";
import { contains } from "#net/model/cidr.ts";
import { emptyHostNetworks } from "#net/model/host-networks.ts";
import { freshNamespace } from "#net/model/host-state.ts";
import { render } from "#net/plan/render.ts";
import { planHost } from "#net/plan/testing/plans.ts";
import { TunnelPeer } from "#proto/gen/tunnel.ts";
import { dataPathIn, hasConnected } from "./desired.ts";

const PEERS = [
  { publicAddr: "192.0.2.1", lan: "cloud", lanAddr: "10.0.0.1", vtep: "10.0.0.1", isRelay: true },
  { lan: "cloud", lanAddr: "10.0.0.2", vtep: "10.0.0.2" },
  { publicAddr: "192.0.2.3" },
  { lan: "a", lanAddr: "192.168.1.10" },
  { lan: "a", lanAddr: "192.168.1.11" },
  { lanAddr: "192.168.1.10" },
  { lanAddr: "192.168.1.10" },
].map((peer, i) => {
  const address = `198.18.192.${i + 1}`;
  return TunnelPeer.fromPartial({ nodeId: `n${i}`, publicKey: `${i}`, address, vtep: address, port: 4793, ...peer });
});

const pathOf = (self, all = PEERS) =>
  dataPathIn(
    { subnet: "198.18.192.0/18", mtu: 1420, relayId: "n0", self, others: all.filter((peer) => peer !== self) },
    { vtep: self.lanAddr, ownVtep: self.lanAddr },
    { publicKey: self.publicKey, file: "key" },
  );

/** The node with the longest allowed prefix, which WireGuard sends to and accepts from. */
const ownerAt = (self, address) => {
  const { peers } = pathOf(self).tunnel;
  const exact = peers.find(({ allowedIps }) => allowedIps.includes(`${address}/32`));
  return PEERS[(exact ?? peers.find(({ allowedIps }) => allowedIps.some((each) => contains(each, address)))).publicKey];
};

describe("the peers of a tunnel", () => {
  it("deliver the packets of each pair in at most two hops, each of which accepts their source", () => {
    for (const from of PEERS)
      for (const to of PEERS.filter((peer) => peer !== from)) {
        const next = ownerAt(from, to.vtep);
        expect(ownerAt(next, from.vtep)).to.equal(from);
        if (next === to) continue;
        expect([next.isRelay, ownerAt(next, to.vtep), ownerAt(to, from.vtep)]).to.eql([true, to, next]);
      }
  });

  it("are dialled at private addresses only within a site", () => {
    const endpoints = (self) => pathOf(self).tunnel.peers.flatMap(({ endpoint }) => endpoint || []);
    expect(endpoints(PEERS[3])).to.eql(["192.0.2.1:4793", "192.0.2.3:4793", "192.168.1.11:4793"]);
    expect(endpoints(PEERS[5])).to.eql(["192.0.2.1:4793", "192.0.2.3:4793"]);
  });

  it("cost each node at most one change when another one joins", () => {
    const changes = PEERS.slice(0, -1).map((self) => {
      const namespaces = new Map([["", freshNamespace()]]);
      const model = new KernelModel({ namespaces, ipv6: "enabled", ownForwarding: new Set(), pathMtuBytes: new Map() });
      const plan = (all) =>
        planHost(emptyHostNetworks({ ...pathOf(self, all), dataPathPort: 4789, managers: [] }), model.state);
      for (const op of plan(PEERS.slice(0, -1))) model.apply(op);
      return plan(PEERS).map(render).join();
    });
    const added = "host: wg set tswg0 peer 198.18.192.7/32";
    expect(changes).to.eql([added, "", added, "", "", ""]);
  });
});

describe("a new node's tunnel", () => {
  it("needs a configured link if no other node could answer", () => {
    for (const others of [[], [{ isLost: true }]]) {
      const mesh = { self: { hasTunnel: true, vtep: "a", address: "a" }, others };
      expect([false, true].map((hasLink) => hasConnected(mesh, () => false, hasLink))).to.eql([false, true]);
    }
  });

  it("is confirmed by a public node, not by a neighbour", () => {
    const [server, neighbour] = [{ publicAddr: "192.0.2.1" }, { publicAddr: "" }];
    const mesh = { self: { hasTunnel: true, vtep: "a", address: "a" }, others: [server, neighbour] };
    expect(mesh.others.map((answering) => hasConnected(mesh, (each) => each === answering))).to.eql([true, false]);
  });
});
