// Two hosts with jumbo frames, and a switch between them that silently drops large packets.
import { expect } from "chai";
import { silentLogger as logger } from "#base/log.ts";
import { createManualClock, type ManualClock } from "#base/testing/manual-clock.ts";
import type { Reconciler } from "#net/exec/reconciler.ts";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { reportMtu } from "#net/exec/testing/report-mtu.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import type { HostNetworks, MeshMember, PathLimits } from "#net/model/host-networks.ts";
import { deriveMac } from "#net/model/mac.ts";
import { attach, container, host, overlayNetwork, remote } from "#net/plan/testing/testdata.ts";
import { followPathLimits, type PathLimitWatch } from "./path-limits.ts";

const VTEPS = ["192.0.2.1", "192.0.2.2"] as const;
const VTEPS6 = ["2001:db8::1", "2001:db8::2"] as const;
const NO_PINGS = ["icmp type echo-request", "icmpv6 type echo-request"];
const network = overlayNetwork(1);
const member = (side: number): MeshMember => ({
  ipv4: `10.1.0.20${side}`,
  ipv6: `fd00:1::20${side}`,
  mac: deriveMac(`mesh ${side}`),
  vtep: VTEPS[side]!,
});

describe("paths that carry less than their links", () => {
  let segment: ScratchNetns;
  let hosts: ScratchHost[];
  let reconcilers: Reconciler[];
  let clock: ManualClock;
  let limits: PathLimits;
  let hasMesh: boolean;
  let vteps: readonly string[];
  const desired = (side: number): HostNetworks =>
    host({
      node: { vtep: vteps[side]!, dataPathPort: 4789, managers: [], pathLimits: side === 0 ? limits : {} },
      networks: [hasMesh ? { ...network, mesh: { self: member(side), others: [member(1 - side)] } } : network],
      containers: [container("t", attach(network, 2 + side))],
      remotes: [remote(network, 3 - side, vteps[1 - side]!)],
    });
  const apply = (side: number): void => void expect(reconcilers[side]!.apply(desired(side)).errors).to.deep.equal([]);
  const containerMtu = (): number => JSON.parse(hosts[0]!.inside("c-t", "ip", "-j", "link", "show", "eth0"))[0].mtu;
  const drop = (...matches: string[]): void => {
    const rules = matches.map((match) => `${match} drop;`).join(" ");
    const chain = `chain forward { type filter hook forward priority 0; ${rules} }`;
    segment.exec("nft", `flush ruleset; table bridge path { ${chain}; }`);
  };
  const start = (): PathLimitWatch =>
    followPathLimits({
      ...hosts[0]!.place,
      clock,
      logger,
      desired: () => desired(0),
      onChange(next) {
        limits = next;
        apply(0);
      },
    });
  /** On a busy machine, a measurement can end without a result. */
  const measureUntil = async (watch: PathLimitWatch, mtu: number): Promise<void> => {
    for (let i = 0; i < 5 && containerMtu() !== mtu; i++) await clock.pass(60_000).then(watch.measure);
    expect(containerMtu()).to.equal(mtu);
  };

  beforeEach(() => {
    [segment, hosts, clock, limits, hasMesh] = [
      scratchNetns(),
      [scratchHost(), scratchHost()],
      createManualClock(),
      {},
      false,
    ];
    vteps = VTEPS;
    reconcilers = hosts.map(({ place }) => new PatientReconciler(place));
    segment.exec("ip", "link", "add", "br0", "up", "type", "bridge");
    for (const [side, { netns }] of hosts.entries()) {
      const veth = `link add p${side} up mtu 9001 master br0 type veth peer name eth0 mtu 9001 netns ${netns.name}`;
      segment.exec("ip", ...veth.split(" "));
      netns.exec("sh", "-ec", `ip addr add ${VTEPS[side]}/24 dev eth0; ip link set eth0 up`);
      apply(side);
    }
  });
  afterEach(() => {
    for (const reconciler of reconcilers) reconciler.teardown();
    for (const each of [...hosts, segment]) each.remove();
  });

  it("lower the MTU of overlays, through restarts and outages, until they have grown", async () => {
    await start().measure();
    expect(containerMtu()).to.equal(8951);
    drop("ip length > 1500");
    await measureUntil(start(), 1450);
    drop("ip daddr 192.0.2.2");
    limits = {};
    const restarted = start();
    await restarted.measure();
    expect(limits).to.deep.equal({ [VTEPS[1]]: 1500 });
    drop();
    await measureUntil(restarted, 8951);
  });

  const repair = () => {
    for (const side of [0, 1]) expect(reconcilers[side]!.repair(desired(side)).errors).to.deep.equal([]);
  };
  const useUnderlay = (addresses, mtu) => {
    vteps = addresses;
    for (const [side, { netns }] of hosts.entries())
      netns.exec("sh", "-ec", `ip link set eth0 mtu ${mtu}; ip addr add ${VTEPS6[side]}/64 dev eth0 nodad`);
    repair();
  };

  for (const [addresses, overhead] of [
    [VTEPS, 50],
    [VTEPS6, 70],
  ]) {
    const peer = addresses[1];

    for (const mtu of [1500, 9001])
      it(`are not inferred from an ICMP error about ${peer} that pings refute, with the MTU ${mtu}`, async () => {
        useUnderlay(addresses, mtu);
        reportMtu(hosts[0]!.netns, hosts[1]!.netns, peer, mtu - overhead);
        await start().measure();
        repair();
        expect(containerMtu()).to.equal(mtu - overhead);
        // The kernel tells the container of the smaller MTU, which costs a packet. The answers have the full size.
        const ping = `ping -c3 -i0.2 -W5 -M want -s ${mtu - overhead - 28} 10.1.0.3`;
        expect(hosts[0]!.inside("c-t", ...ping.split(" "))).to.match(/ [23] received/);
      });

    it(`are measured without jumbo frames after an ICMP error about ${peer}`, async () => {
      useUnderlay(addresses, 1500);
      reportMtu(hosts[0]!.netns, hosts[1]!.netns, peer, 1400);
      drop("ip length > 1400", "ip6 length > 1360");
      await measureUntil(start(), 1400 - overhead);
    });

    it(`follow an ICMP error about ${peer} while the kernel does, if hosts get no pings`, async () => {
      useUnderlay(addresses, 9001);
      reportMtu(hosts[0]!.netns, hosts[1]!.netns, peer, 1500);
      drop(...NO_PINGS);
      const watch = start();
      await measureUntil(watch, 1500 - overhead);
      hosts[0]!.netns.exec("sh", "-ec", "ip route flush cache; ip -6 route flush cache");
      await measureUntil(watch, 9001 - overhead);
    });

    it(`follow an ICMP error about ${peer} with the MTU of an overlay, if hosts get no pings`, async () => {
      useUnderlay(addresses, 1500);
      reportMtu(hosts[0]!.netns, hosts[1]!.netns, peer, 1500 - overhead);
      drop(...NO_PINGS);
      await start().measure();
      repair();
      expect(containerMtu()).to.equal(1500 - 2 * overhead);
    });

    it(`need no measurement if the route to ${peer} states their MTU`, () => {
      useUnderlay(addresses, 1500);
      hosts[0]!.netns.exec("ip", "route", "add", peer, "dev", "eth0", "mtu", "1420");
      repair();
      expect(containerMtu()).to.equal(1420 - overhead);
    });
  }

  it("follow an ICMP error below the minimum of IPv6", async () => {
    reportMtu(hosts[0]!.netns, hosts[1]!.netns, VTEPS[1], 1200);
    drop("ip length > 1200");
    const watch = start();
    await watch.measure();
    expect(limits).to.deep.equal({ [VTEPS[1]]: 1200 });
    drop("ip daddr 192.0.2.2");
    await clock.pass(60_000).then(watch.measure);
    expect(limits, "while the peer is down").to.deep.equal({ [VTEPS[1]]: 1200 });
  });

  it("are measured on the ingress network if hosts get no pings", async () => {
    hasMesh = true;
    [0, 1].forEach(apply);
    drop("ip length > 1500", "ip protocol icmp");
    await measureUntil(start(), 1450);
  });

  it("are measured between containers if nothing else answers", async () => {
    drop("ip length > 8500", "ip protocol icmp");
    const watch = start();
    watch.containerAnswered(VTEPS[1], "t", "10.1.0.3");
    await measureUntil(watch, 8450);
  });
});
