// A container on a bridge, which has its default route, and on an encrypted overlay. The host counts the packets for the
// overlay's subnets that arrive from the bridge. No peers are needed, so a kernel without ESP is enough.
import { expect } from "chai";
import { execute } from "#net/exec/executor.ts";
import { Kernel } from "#net/exec/kernel.ts";
import { learnSysctls, observe } from "#net/exec/observe.ts";
import { Reconciler } from "#net/exec/reconciler.ts";
import { expectApplied, secure } from "#net/exec/testing/encrypted-hosts.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import type { HostNetwork, HostNetworks } from "#net/model/host-networks.ts";
import { planTarget, targetOf } from "#net/plan/plan-host.ts";
import { attach, bridgeNetwork, container, host, NODE, overlayNetwork } from "#net/plan/testing/testdata.ts";

const PEERS = ["10.1.0.3", "fd00:1::3"];
const bridge = bridgeNetwork(1, {
  subnets: [
    { subnet: "172.20.1.0/24", gateway: "172.20.1.1" },
    { subnet: "fd20:1::/64", gateway: "fd20:1::1" },
  ],
});
const SUBNETS = secure.subnets.map(({ subnet }) => subnet);

const hostWith = (overlays: readonly HostNetwork[], formerEncryptedSubnets: readonly string[]): HostNetworks => {
  const attachments = [attach(bridge, 2), ...overlays.map((overlay) => attach(overlay, 2, "eth1"))];
  const containers = [{ ...container("t2", ...attachments), formerEncryptedSubnets }];
  return host({ networks: [bridge, ...overlays], containers });
};

describe("packets for the subnets of an encrypted network", () => {
  let scratch: ScratchHost;
  let reconciler: Reconciler;

  beforeEach(() => {
    scratch = scratchHost();
    scratch.netns.exec("ip", "link", "add", "uplink", "type", "bridge");
    scratch.netns.exec("ip", "addr", "add", `${NODE.vtep}/24`, "dev", "uplink");
    scratch.netns.exec("ip", "link", "set", "uplink", "up");
    const rules = `ip daddr ${PEERS[0]} counter name leaked; ip6 daddr ${PEERS[1]} counter name leaked`;
    const chain = `chain count { type filter hook prerouting priority 0; ${rules}; }`;
    scratch.netns.exec("nft", `table inet test { counter leaked { }; ${chain}; }`);
    reconciler = new Reconciler(scratch.place);
    expectApplied(reconciler.apply(hostWith([secure], [])));
  });
  afterEach(() => {
    reconciler.teardown();
    reconciler.close();
    scratch.remove();
  });

  const sendToPeers = (): void => {
    const script = PEERS.map((peer) => `echo secret >/dev/udp/${peer}/9`).join("; ");
    scratch.inside("c-t2", "bash", "-c", `${script}; true`);
  };
  /** The answers of the host follow all earlier packets. */
  const leaked = (): number => {
    for (const { gateway } of bridge.subnets) scratch.inside("c-t2", "ping", "-c1", "-W10", gateway);
    return Number(/packets (\d+)/.exec(scratch.netns.exec("nft", "list counter inet test leaked"))![1]);
  };

  it("don't follow the default route during and after a disconnect", () => {
    const disconnected = hostWith([], SUBNETS);
    const kernel = new Kernel(scratch.place);
    const state = observe(kernel);
    const target = targetOf(disconnected, state);
    learnSysctls(kernel, target, state);
    execute(planTarget(target, state), kernel, sendToPeers);
    kernel.releaseAll();
    expect(leaked()).to.equal(0);
    expect(reconciler.inspect(disconnected).differences).to.deep.equal([]);

    // Without the rules, the host would have counted them.
    expectApplied(reconciler.repair(hostWith([], [])));
    sendToPeers();
    expect(leaked()).to.equal(PEERS.length);
  });

  it("reach the network after a reconnect, and a later one with some of its addresses", () => {
    const later = overlayNetwork(2, { subnets: [{ subnet: "10.1.0.0/16", gateway: "10.1.0.1" }] });
    for (const overlay of [secure, later]) {
      expectApplied(reconciler.apply(hostWith([], SUBNETS)));
      expectApplied(reconciler.apply(hostWith([overlay], SUBNETS)));
      for (const { gateway } of overlay.subnets)
        expect(scratch.inside("c-t2", "ping", "-c1", "-W10", gateway)).to.match(/ 1 received/);
      sendToPeers();
    }
    expect(leaked()).to.equal(0);
  });
});
