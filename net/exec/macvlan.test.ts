// macvlan: containers on the network segment of two hosts are neighbours of each other and of the router there.

import { setTimeout as delay } from "node:timers/promises";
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

const lan = (options: Readonly<Record<string, string>> = {}): HostNetwork => ({
  ...bridgeNetwork(7),
  driver: "macvlan",
  parent: "eth0",
  subnets: [
    { subnet: "172.20.7.0/24", gateway: ROUTER },
    { subnet: "fd00:7::/64", gateway: ROUTER6 },
  ],
  options,
});

describe("macvlan on two hosts", () => {
  const hosts: (ScratchHost & { readonly reconciler: Reconciler })[] = [];
  let segment: ScratchNetns;

  before(() => {
    segment = scratchNetns();
    const ip = (netns: ScratchNetns, command: string) => void netns.exec("ip", ...command.split(" "));
    ip(segment, "link add segment type bridge");
    segment.exec("sysctl", "-qw", "net.ipv6.conf.segment.accept_dad=0");
    ip(segment, "link set segment up");
    ip(segment, `addr add ${ROUTER}/24 dev segment`);
    ip(segment, `addr add ${ROUTER6}/64 dev segment nodad`);
    ip(segment, `addr add ${FAR}/32 dev lo`);
    ip(segment, "link set lo up");
    for (const i of [0, 1]) {
      const host = scratchHost();
      hosts.push({ ...host, reconciler: new PatientReconciler(host.place) });
      ip(segment, `link add p${i} master segment type veth peer name eth0 netns ${host.netns.name}`);
      ip(segment, `link set p${i} up`);
      ip(host.netns, "link set eth0 up");
      ip(host.netns, `addr add 172.20.7.10${i}/24 dev eth0`);
    }
  });

  after(() => {
    for (const host of hosts) {
      host.reconciler.teardown();
      host.remove();
    }
    segment?.remove();
  });

  const done = (report: ApplyReport): ApplyReport => {
    expect(report.errors).to.deep.equal([]);
    return report;
  };
  const on = (network: HostNetwork, ...numbers: readonly number[]): HostNetworks =>
    hostNetworks({ networks: [network], containers: numbers.map((n) => container(`t${n}`, attach(network, n))) });
  const expectAnswers = (answers: 0 | 1, from: (...command: string[]) => string, address: string): void => {
    const waitSeconds = answers === 0 ? 1 : 10;
    const said = from("sh", "-c", `ping -c1 -W${waitSeconds} -n ${address} || true`);
    expect(said, address).to.contain(` ${answers} received`);
  };
  const inside =
    (side: 0 | 1, n: number) =>
    (...command: string[]): string =>
      hosts[side]!.inside(`c-t${n}`, ...command);
  const onHost =
    (side: 0 | 1) =>
    (...command: string[]): string =>
      hosts[side]!.netns.exec(command[0]!, ...command.slice(1));

  it("makes containers neighbours of each other, on this host and the other, and of the router", () => {
    done(hosts[0]!.reconciler.apply(on(lan(), 2, 3)));
    done(hosts[1]!.reconciler.apply(on(lan(), 4)));
    for (const address of ["172.20.7.3", "172.20.7.4", "fd00:7::3", "fd00:7::4", ROUTER, FAR])
      expectAnswers(1, inside(0, 2), address);
    expect(done(hosts[0]!.reconciler.repair(on(lan(), 2, 3))).drift).to.deep.equal([]);
    expect(JSON.parse(inside(0, 2)("ip", "-j", "-d", "link", "show", "eth0"))[0].linkinfo.info_data.mode).to.equal(
      "bridge",
    );
  });

  it("keeps the host out, unless it is asked to let it in", () => {
    expectAnswers(0, onHost(0), "172.20.7.2");
    expectAnswers(1, onHost(1), "172.20.7.2");
    const open = on(lan({ "host-access": "true" }), 2, 3);
    done(hosts[0]!.reconciler.apply(open));
    expectAnswers(1, onHost(0), "172.20.7.2");
    expectAnswers(1, inside(0, 2), "172.20.7.100");
    expect(done(hosts[0]!.reconciler.repair(open)).drift).to.deep.equal([]);
    done(hosts[0]!.reconciler.apply(on(lan(), 2, 3)));
    expectAnswers(0, onHost(0), "172.20.7.2");
  });

  it("says so if the parent interface is down", () => {
    onHost(1)("ip", "link", "set", "eth0", "down");
    const { errors } = hosts[1]!.reconciler.apply(on(lan(), 5));
    expect(errors[0]!.reason).to.equal("eth0 is down on this node. Run: ip link set eth0 up");
    onHost(1)("ip", "link", "set", "eth0", "up");
    done(hosts[1]!.reconciler.apply(on(lan(), 4)));
    expectAnswers(1, inside(1, 4), "172.20.7.2");
  });

  it("keeps containers of one host apart in mode private", () => {
    done(hosts[0]!.reconciler.apply(on(lan({ macvlan_mode: "private" }), 2, 3)));
    expectAnswers(0, inside(0, 2), "172.20.7.3");
    expectAnswers(1, inside(0, 2), "172.20.7.4");
  });

  it("does not let the LAN divert packets for the other networks of a container", () => {
    const own = bridgeNetwork(1, {
      subnets: [
        { subnet: "172.20.1.0/24", gateway: "172.20.1.1" },
        { subnet: "fd00:1::/64", gateway: "fd00:1::1" },
      ],
    });
    const neighbours = ["172.20.1.3", "172.20.1.131", "fd00:1::3"] as const;
    // The address, its prefix and the route are those of a DHCP server.
    const routes = [{ destination: `${neighbours[0]}/32`, via: "172.20.1.129" }];
    const leased = {
      ...attach(lan(), 3, "eth1"),
      ipv4: "172.20.1.130/25",
      lan: { routes, mtuBytes: 0, lost: [], hasIpv6: true },
    };
    const containers = [container("t2", attach(own, 2), leased)];
    const desired = hostNetworks({ networks: [own, lan()], containers });
    done(hosts[0]!.reconciler.apply(desired));
    // The kernel adds such a route after an advertisement of a router.
    inside(0, 2)("ip", "route", "add", `${neighbours[2]}/128`, "dev", "eth1");
    for (const address of neighbours)
      expect(JSON.parse(inside(0, 2)("ip", "-j", "route", "get", address))[0], address).to.include({ dev: "eth0" });
    expect(done(hosts[0]!.reconciler.repair(desired)).drift).to.deep.equal([]);
  });

  it("does not let the LAN reach the addresses of a container on its other networks", () => {
    const subnets = [
      { subnet: "172.20.1.0/24", gateway: "172.20.1.1" },
      { subnet: "fd00:1::/64", gateway: "fd00:1::1" },
    ];
    const own = bridgeNetwork(1, { subnets });
    const containers = [container("t2", attach(own, 2), attach(lan(), 3, "eth1"))];
    done(hosts[0]!.reconciler.apply(hostNetworks({ networks: [own, lan()], containers })));
    const onSegment = (...command: string[]): string => segment.exec(command[0]!, ...command.slice(1));
    for (const [subnet, via, address] of [
      ["172.20.1.0/24", "172.20.7.3", "172.20.1.2"],
      ["fd00:1::/64", "fd00:7::3", "fd00:1::2"],
    ] as const) {
      onSegment("ip", "route", "add", subnet, "via", via);
      expectAnswers(0, onSegment, address);
      expectAnswers(1, onSegment, via);
      onSegment("ip", "route", "del", subnet);
    }
  });

  it("tells neighbours who has an address now, without being asked", async () => {
    const addresses = ["172.20.7.9", "fd00:7::9"];
    for (const address of addresses)
      segment.exec("ip", "neigh", "replace", address, "lladdr", "02:00:00:00:00:99", "dev", "segment", "nud", "stale");
    const desired = on(lan(), 9);
    done(hosts[1]!.reconciler.apply(desired));
    const { mac } = desired.containers[0]!.attachments[0]!;
    const known = (): string[] => {
      const neighbours = segment.ip("neigh", "show", "dev", "segment");
      return neighbours.filter(({ dst }) => addresses.includes(dst)).map(({ lladdr }) => lladdr);
    };
    // The kernel may handle the packets a little later.
    for (let tries = 0; tries < 100 && known().some((lladdr) => lladdr !== mac); tries++) await delay(20);
    expect(known()).to.deep.equal([mac, mac]);
  });

  it("says which interface is missing", () => {
    const { errors } = hosts[0]!.reconciler.apply(on({ ...lan(), parent: "eth9" }, 2));
    expect(errors.map(({ namespace, reason }) => `${namespace}: ${reason}`)).to.include("c-t2: there is no link eth9");
    done(hosts[0]!.reconciler.apply(on(lan(), 2)));
    expectAnswers(1, inside(0, 2), ROUTER);
  });

  it("leaves nothing behind", () => {
    for (const { reconciler, netns } of hosts) {
      done(reconciler.teardown());
      expect(netns.ip("link").map((l) => l.ifname)).to.have.members(["lo", "eth0"]);
    }
  });
});
