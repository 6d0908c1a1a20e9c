// ipvlan and VLANs on two hosts that share a network segment with a router. Many kernels of build machines lack these
// modules, so `make verify-release` runs this file in a virtual machine.
import { expect } from "chai";
import type { ApplyReport, Reconciler } from "#net/exec/reconciler.ts";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import type { HostNetwork, HostNetworks } from "#net/model/host-networks.ts";
import { attach, bridgeNetwork, container, host as hostNetworks } from "#net/plan/testing/testdata.ts";

const ROUTER = "172.20.7.1";
const ROUTER6 = "fd00:7::1";
const FAR = "203.0.113.9";

const lan = (options: Readonly<Record<string, string>>, change: Partial<HostNetwork> = {}): HostNetwork => ({
  ...bridgeNetwork(7),
  driver: "ipvlan",
  parent: "uplink",
  subnets: [
    { subnet: "172.20.7.0/24", gateway: ROUTER },
    { subnet: "fd00:7::/64", gateway: ROUTER6 },
  ],
  options,
  ...change,
});

describe("ipvlan and VLANs on two hosts", () => {
  const hosts: (ScratchHost & { readonly reconciler: Reconciler })[] = [];
  let segment: ScratchNetns;
  const ip = (netns: ScratchNetns, command: string) => void netns.exec("ip", ...command.split(" "));

  before(() => {
    segment = scratchNetns();
    ip(segment, "link add segment type bridge vlan_filtering 1 vlan_default_pvid 1");
    ip(segment, "link set segment up");
    ip(segment, `addr add ${ROUTER}/24 dev segment`);
    ip(segment, `addr add ${ROUTER6}/64 dev segment nodad`);
    ip(segment, `addr add ${FAR}/32 dev lo`);
    ip(segment, "link set lo up");
    segment.exec("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1");
    for (const i of [0, 1]) {
      const host = scratchHost();
      hosts.push({ ...host, reconciler: new PatientReconciler(host.place) });
      ip(segment, `link add p${i} master segment type veth peer name uplink netns ${host.netns.name}`);
      ip(segment, `link set p${i} up`);
      segment.exec("bridge", "vlan", "add", "dev", `p${i}`, "vid", "50");
      ip(host.netns, "link set uplink up");
      ip(host.netns, `addr add 172.20.7.10${i}/24 dev uplink`);
      ip(host.netns, `addr add fd00:7::10${i}/64 dev uplink nodad`);
      ip(host.netns, `route add default via ${ROUTER}`);
      ip(host.netns, `route add default via ${ROUTER6}`);
    }
  });

  after(() => {
    for (const host of hosts) {
      host.reconciler.teardown();
      host.remove();
    }
    segment?.remove();
  });

  const apply = (side: 0 | 1, desired: HostNetworks): ApplyReport => {
    const { reconciler } = hosts[side]!;
    const report = reconciler.apply(desired);
    expect(report.errors).to.deep.equal([]);
    expect(reconciler.repair(desired)).to.deep.include({ errors: [], drift: [] });
    return report;
  };
  const on = (network: HostNetwork, ...numbers: readonly number[]): HostNetworks =>
    hostNetworks({ networks: [network], containers: numbers.map((n) => container(`t${n}`, attach(network, n))) });
  /** Whether the address answers a container. Neighbours may need a moment to find each other. */
  const reaches = (side: 0 | 1, n: number, address: string): boolean =>
    hosts[side]!.inside(`c-t${n}`, "sh", "-c", `ping -c1 -w5 -n ${address} || true`).includes(" 1 received");
  const linkOf = (side: 0 | 1, n: number) =>
    JSON.parse(hosts[side]!.inside(`c-t${n}`, "ip", "-j", "-d", "link", "show", "eth0"))[0];

  it("connects containers to each other, to the other host and to the router in mode l2", () => {
    const network = lan({ ipvlan_mode: "l2" });
    apply(0, on(network, 2, 3));
    apply(1, on(network, 4));
    expect(linkOf(0, 2).linkinfo).to.deep.include({ info_kind: "ipvlan" });
    expect(linkOf(0, 2).linkinfo.info_data.mode).to.equal("l2");
    for (const address of ["172.20.7.3", "172.20.7.4", "172.20.7.101", ROUTER, FAR, "fd00:7::3", "fd00:7::4", ROUTER6])
      expect(reaches(0, 2, address), address).to.equal(true);
  });

  // The containers answer no ARP requests in these modes, so the router needs routes to them.
  for (const mode of ["l3", "l3s"])
    it(`connects containers by the routes of the host and the router in mode ${mode}`, () => {
      const subnets = [
        { subnet: "172.20.8.0/24", gateway: "172.20.8.1" },
        { subnet: "fd00:8::/64", gateway: "fd00:8::1" },
      ];
      const network = lan({ ipvlan_mode: mode }, { subnets });
      for (const [n, side] of [
        [2, 0],
        [3, 0],
        [4, 1],
      ]) {
        ip(segment, `route replace 172.20.8.${n} via 172.20.7.10${side}`);
        ip(segment, `route replace fd00:8::${n} via fd00:7::10${side}`);
      }
      apply(0, on(network, 2, 3));
      apply(1, on(network, 4));
      expect(linkOf(0, 2).linkinfo.info_data.mode).to.equal(mode);
      for (const address of [
        "172.20.8.3",
        "172.20.8.4",
        "172.20.7.101",
        ROUTER,
        FAR,
        "fd00:8::3",
        "fd00:8::4",
        ROUTER6,
      ])
        expect(reaches(0, 2, address), address).to.equal(true);
    });

  it("keeps containers of one host apart with the flag private", () => {
    const network = lan({ ipvlan_mode: "l2", ipvlan_flag: "private" });
    apply(0, on(network, 2, 3));
    apply(1, on(network, 4));
    expect(reaches(0, 2, "172.20.7.3")).to.equal(false);
    expect(reaches(0, 2, "172.20.7.4")).to.equal(true);
  });

  for (const driver of ["ipvlan", "macvlan"] as const)
    it(`creates VLAN 50 for ${driver}, separates it from the untagged network, and removes it again`, () => {
      const network = lan({}, { driver, parent: "uplink.50" });
      apply(0, on(network, 2, 3));
      apply(1, on(network, 4));
      const [vlan] = hosts[0]!.netns.ip("-d", "link", "show", "uplink.50") as { linkinfo?: unknown }[];
      expect(vlan?.linkinfo).to.deep.include({
        info_kind: "vlan",
        info_data: { protocol: "802.1Q", id: 50, flags: ["REORDER_HDR"] },
      });
      expect(reaches(0, 2, "172.20.7.3")).to.equal(true);
      expect(reaches(0, 2, "172.20.7.4")).to.equal(true);
      expect(reaches(0, 2, ROUTER)).to.equal(false);
      for (const side of [0, 1] as const) {
        apply(side, hostNetworks({}));
        expect(hosts[side]!.netns.ip("link").map((l) => l.ifname)).to.have.members(["lo", "uplink"]);
      }
    });
});
