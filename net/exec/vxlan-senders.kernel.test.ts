// A host with a plain overlay. Its switch is a machine whose address may or may not belong to a node.

import { expect } from "chai";
import { createEncryptedHosts, expectApplied, VTEPS, VTEPS6 } from "#net/exec/testing/encrypted-hosts.ts";
import { attach, overlayNetwork, remote } from "#net/plan/testing/testdata.ts";

const network = overlayNetwork(1);

for (const [[own, other], sender, bits] of [
  [VTEPS, "192.0.2.9", 24],
  [VTEPS6, "2001:db8::9", 64],
])
  describe(`plain VXLAN from ${sender}`, function () {
    this.timeout(60_000);
    let [pair, host] = [];
    const sh = (script) => pair.segment.exec("sh", "-ec", script);
    const apply = (vxlanSenders, vtep = other) => {
      const plain = pair.desired(0);
      const node = { ...plain.node, vtep: own, vxlanSenders };
      const desired = { ...plain, node, networks: [network], remotes: [remote(network, 3, vtep)], encrypted: [] };
      expectApplied(host.reconciler.apply(desired));
    };
    const arrives = () => {
      const count = () => host.inside("c-t2", "grep", "^Udp:", "/proc/net/snmp");
      const before = count();
      // The ping follows the datagram on its way.
      sh(`ping -c1 -w20 ${own}; echo x | socat -u - udp:10.1.0.2:9; ping -c1 -w20 ${own}`);
      return count() !== before;
    };

    before(() => {
      pair = createEncryptedHosts();
      [host] = pair.hosts;
      sh(`ip addr add ${sender}/${bits} dev segment ${bits === 64 ? "nodad" : ""}
        ip link add vx up type vxlan id ${network.vni} remote ${own} dstport 4789
        ip addr add 10.1.0.3/24 dev vx; ip neigh add 10.1.0.2 lladdr ${attach(network, 2).mac} dev vx`);
    });
    after(() => pair.remove());

    it("reaches a container only while a node has that address, which changes no rule", () => {
      const rules = () => host.netns.exec("nft", "--handle", "--terse", "list", "ruleset");
      const states = [[other], [other, sender], [other]].map((senders) => {
        apply(senders);
        return { arrives: arrives(), rules: rules() };
      });
      expect(states.map((state) => state.arrives)).to.eql([false, true, false]);
      expect(new Set(states.map((state) => state.rules)).size).to.equal(1);
    });

    it("is accepted from a known VTEP if the leader names no senders", () => {
      apply(undefined, sender);
      expect(arrives()).to.equal(true);
    });
  });
