// A host keeps the default route that it has from a router advertisement when its first network enables IPv6
// forwarding.

import { setTimeout } from "node:timers/promises";
import { expect } from "chai";
import type { Reconciler } from "#net/exec/reconciler.ts";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { routerAdvertisement, sendFrame } from "#net/exec/testing/raw-frames.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { attach, container, host as hostNetworks, NODE, overlayNetwork } from "#net/plan/testing/testdata.ts";

const ROUTER = { fromMac: "02:00:00:00:00:fe", from: "fe80::fe", toMac: "33:33:00:00:00:01", to: "ff02::1" };
const app = overlayNetwork(1);

describe("routers that a host knows by their advertisements", () => {
  let host: ScratchHost;
  let segment: ScratchNetns;
  let reconciler: Reconciler;
  const setting = (name: string) => host.netns.exec("sysctl", "-n", name).trim();

  beforeEach(() => {
    host = scratchHost();
    segment = scratchNetns();
    reconciler = new PatientReconciler(host.place);
    host.netns.exec("sysctl", "-qw", "net.ipv6.conf.default.accept_dad=0");
    const ip = (command: string) => void host.netns.exec("ip", ...command.split(" "));
    ip(`link add uplink type veth peer name router netns ${segment.name}`);
    ip("link add second type veth peer name other");
    ip(`addr add ${NODE.vtep}/24 dev uplink`);
    segment.exec("ip", "link", "set", "router", "up");
    ip("link set uplink up");
    host.netns.exec("sysctl", "-qw", "net.ipv6.conf.second.accept_ra=0");
  });
  afterEach(() => {
    reconciler.teardown();
    host.remove();
    segment.remove();
  });

  it("stay known, and others are heard of, but only where they were before", async () => {
    const routers = (): string[] =>
      JSON.parse(host.netns.exec("ip", "-6", "-j", "route", "show", "default")).map(
        (r: { gateway: string }) => r.gateway,
      );
    /** Says it until the host has heard it: the link may have come up just now. */
    const advertise = async (from: string): Promise<void> => {
      for (; !routers().includes(from); await setTimeout(20))
        sendFrame(segment.path, "router", routerAdvertisement({ ...ROUTER, from }));
    };
    await advertise(ROUTER.from);
    const desired = hostNetworks({ networks: [app], containers: [container("t1", attach(app, 2))] });
    expect(reconciler.apply(desired).errors).to.deep.equal([]);
    expect(setting("net.ipv6.conf.uplink.forwarding")).to.equal("1");
    expect(routers()).to.deep.equal([ROUTER.from]);
    await advertise("fe80::fd");
    expect(setting("net.ipv6.conf.second.accept_ra")).to.equal("0");
    expect(reconciler.repair(desired)).to.deep.include({ ops: 0, drift: [] });
  });
});
