// Containers on a macvlan get their addresses from a real DHCP server and router (dnsmasq).

import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { realClock, systemRandom } from "#base/node/system.ts";
import { createSupervisor } from "#base/supervisor.ts";
import { createSkippingClock, type SkippingClock } from "#base/testing/skipping-clock.ts";
import { netnsPathOf } from "#net/exec/kernel.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { probeCapabilities } from "#net/kernel/capabilities.ts";
import { scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { createLanAddresses, type LanAddresses } from "#node-agent/network/lan/lan-addresses.ts";
import { createLeaseFiles } from "#node-agent/network/lan/lease-files.ts";
import { type HostReconciler, startHostReconciler } from "#node-agent/network/reconciler/host-reconciler.ts";
import { createLan, type Lan, ROUTER } from "#node-agent/network/reconciler/testing/lan.ts";
import { Network, Task } from "#proto/gen/types.ts";

const VTEP = "192.0.2.1";
const RANGE = ["--dhcp-range=192.168.77.100,192.168.77.150,2m"] as const;
const MINUTE = 60_000;

const networkOf = (more: object = {}): Network =>
  Network.fromPartial({
    id: "lan",
    spec: {
      annotations: { name: "lan" },
      driver: "macvlan",
      options: { parent: "eth0" },
      ipv4: true,
      ipamDriver: "dhcp",
      ...more,
    },
  });
const taskOf = (id: string, mac = "02:00:00:00:00:07"): Task =>
  Task.fromPartial({
    id,
    name: "web.1",
    spec: { container: {} },
    attachments: [{ networkId: "lan", interfaceName: "eth0", mac, clientId: mac }],
  });

describe("addresses from the LAN", () => {
  let scratch: ScratchHost;
  let segment: Lan;
  let host: HostReconciler;
  let lan: LanAddresses;
  let clock: SkippingClock;

  const startAgent = (network: Network): void => {
    lan = createLanAddresses({
      dir: `${scratch.place.runDir}/leases`,
      netnsPath: (id) => netnsPathOf(scratch.place.runDir, `c-${id}`),
      clock,
      random: systemRandom,
      logger: silentLogger,
    });
    host = startHostReconciler({
      pidOf: () => 0,
      lan,
      ...scratch.place,
      logger: silentLogger,
      supervisor: createSupervisor({ clock: realClock, logger: silentLogger, onChange: () => {} }),
      canEncrypt: false,
      onChange: () => {},
    });
    lan.onChange(() => host.applyView());
    host.inputs.self = { ...host.inputs.self, vtep: VTEP, ownVtep: VTEP };
    host.inputs.view = { ...emptyView, networks: new Map([["lan", network]]) };
  };
  const stopAgent = async (): Promise<void> => {
    lan.stop();
    host.doctor.stop();
    await host.stop();
  };

  beforeEach(() => {
    clock = createSkippingClock();
    scratch = scratchHost();
    segment = createLan();
    segment.connect(scratch.netns, "eth0");
    scratch.netns.exec("ip", "addr", "add", `${VTEP}/24`, "dev", "eth0");
    startAgent(networkOf());
  });
  afterEach(async () => {
    for (const id of host.inputs.tasks.keys()) lan.release(id);
    await host.removeAll();
    await stopAgent();
    scratch.remove();
    await segment.remove();
  });

  /** Does what `Networking.attach` does. Returns the container's IPv4 address. */
  const run = async (task: Task): Promise<string> => {
    host.inputs.tasks.set(task.id, task);
    await host.applyFor(task);
    lan.follow(task, host.inputs.view.networks);
    await lan.ready(task.id);
    await host.applyFor(task);
    return lan.of(task.id)[0]!.ipv4;
  };
  const remove = async (id: string): Promise<void> => {
    lan.release(id);
    host.inputs.tasks.delete(id);
    expect((await host.apply()).errors).to.deep.equal([]);
  };
  const inside = (...command: string[]): string => scratch.inside("c-t1", ...command);
  /** The IPv4 addresses that the container's interface has. */
  const addresses = (): string[] =>
    [...inside("ip", "-4", "addr", "show", "eth0").matchAll(/inet (\S+)/g)].map(([, address]) => address!);
  const until = async (what: string, isTrue: () => boolean): Promise<void> => {
    for (let i = 0; !isTrue(); i++, await sleep(50)) if (i > 2_000) throw new Error(`did not happen: ${what}`);
  };

  /** Lets half of a lease pass. A slow client repeats its requests, so more answers than `count` may follow. */
  const renew = async (what: string, count = 1): Promise<void> => {
    const answers = (): number => segment.messages().filter((type) => type === "DHCPACK").length;
    const before = answers();
    clock.skip(MINUTE);
    await until(what, () => answers() >= before + count);
  };

  it("are leased, announced by name, and used with the LAN's routes", async () => {
    await segment.start(
      ...RANGE,
      "--dhcp-option=option:classless-static-route,0.0.0.0/0,192.168.77.1,10.9.0.0/16,192.168.77.9",
    );
    const address = await run(taskOf("t1"));
    expect(address).to.match(/^192\.168\.77\.1\d\d\/24$/);
    expect(addresses()).to.deep.equal([address]);
    expect(inside("ping", "-c1", "-W2", ROUTER)).to.contain("1 received");
    expect(inside("ip", "route", "get", "10.9.1.1")).to.contain("via 192.168.77.9");
    expect(inside("ip", "route", "get", "203.0.113.9")).to.contain(`via ${ROUTER}`);
    expect(segment.lookUp("web-1")).to.equal(address.split("/")[0]);
    expect((await host.doctor.examine({ repair: false })).findings).to.deep.equal([]);
  });

  // Debian's kernel has ipvlan, see `make verify-release`. All containers there have the MAC of their parent.
  if (probeCapabilities().ipvlan === "")
    it("are leased to several containers on an ipvlan", async () => {
      await stopAgent();
      startAgent(networkOf({ driver: "ipvlan" }));
      await segment.start(...RANGE);
      const on = (id: string, clientId: string): Task => {
        const task = taskOf(id);
        return { ...task, attachments: [{ ...task.attachments[0]!, mac: "", clientId }] };
      };
      const [first, second] = [await run(on("t1", "02:00:00:00:00:07")), await run(on("t2", "02:00:00:00:00:08"))];
      expect(first).to.not.equal(second);
      expect(inside("ping", "-c1", "-W2", ROUTER)).to.contain("1 received");
      await renew("renewal of both", 2);
      await until("answers", () => lan.problems().length === 0);
      await remove("t2");
      expect(addresses()).to.deep.equal([first]);
    });

  it("are released with the container, and leased to the next one of the slot", async () => {
    await segment.start(...RANGE);
    const address = await run(taskOf("t1"));
    await remove("t1");
    await until("release", () => segment.messages().includes("DHCPRELEASE"));
    expect(await run(taskOf("t2"))).to.equal(address);
    expect(await run(taskOf("t3", "02:00:00:00:00:08"))).to.not.equal(address);
  });

  it("are released before the interface is removed, if the task and its network vanish from the view", async () => {
    await segment.start(...RANGE);
    await run(taskOf("t1"));
    host.inputs.view = emptyView;
    lan.update(emptyView);
    await host.apply();
    await remove("t1");
    await until("release", () => segment.messages().includes("DHCPRELEASE"));
  });

  it("are released before the interface is removed, if the ended task stays in the view without its network", async () => {
    await segment.start(...RANGE);
    await run(taskOf("t1"));
    host.inputs.view = { ...emptyView, tasks: new Map([["t1", taskOf("t1")]]) };
    lan.update(host.inputs.view);
    await host.apply();
    await remove("t1");
    await until("release", () => segment.messages().includes("DHCPRELEASE"));
  });

  it("are renewed, also by the next process of the agent", async () => {
    await segment.start(...RANGE);
    const address = await run(taskOf("t1"));
    const storedEnd = (): number =>
      createLeaseFiles(`${scratch.place.runDir}/leases`, clock).load("t1").lan!.lease!.endMs;
    const firstEnd = storedEnd();
    await renew("renewal");
    await until("longer lease", () => storedEnd() > firstEnd + MINUTE / 2);
    await stopAgent();
    startAgent(networkOf());
    host.inputs.tasks.set("t1", taskOf("t1"));
    lan.adopt("t1");
    expect(lan.of("t1")[0]!.ipv4, "before any packet").to.equal(address);
    lan.follow(taskOf("t1"), host.inputs.view.networks);
    await host.apply();
    await renew("renewal by the next agent");
    expect(segment.messages().filter((type) => type === "DHCPDISCOVER")).to.have.length(1);
    expect(addresses()).to.deep.equal([address]);
  });

  it("are taken away when the lease ends, and come back with the server", async () => {
    await segment.start(...RANGE);
    const address = await run(taskOf("t1"));
    await segment.stop();
    clock.skip(1.8 * MINUTE);
    await until("report", () => lan.problems().length === 1);
    expect(lan.problems()[0]!.text).to.equal("no DHCP server answers, so the lease can't be renewed");
    expect(addresses(), "while the lease lasts").to.deep.equal([address]);
    clock.skip(MINUTE);
    await until("loss", () => addresses().length === 0);
    expect((await host.doctor.examine({ repair: false })).findings.map(({ found }) => found)).to.deep.equal([
      "no DHCP server answers",
    ]);
    await segment.start(...RANGE);
    clock.skip(MINUTE);
    await until("new lease", () => addresses().length === 1);
    expect(lan.problems()).to.deep.equal([]);
  });

  it("stay and are renewed when somebody deletes the container's interface", async () => {
    await segment.start(...RANGE);
    const address = await run(taskOf("t1"));
    inside("ip", "link", "del", "eth0");
    await until("repair", () => inside("ip", "-o", "-4", "addr").includes(address));
    await renew("renewal");
    expect(addresses()).to.deep.equal([address]);
  });

  it("change when the server refuses the old one", async () => {
    await segment.start(...RANGE);
    await run(taskOf("t1"));
    await segment.stop();
    await segment.start("--dhcp-range=192.168.77.200,192.168.77.210,2m", "--dhcp-authoritative");
    clock.skip(MINUTE);
    await until("another address", () => /^192\.168\.77\.2\d\d\/24$/.test(addresses().join()));
    expect(segment.messages()).to.include("DHCPNAK");
    expect(inside("ip", "route", "get", "203.0.113.9")).to.contain(`via ${ROUTER}`);
  });

  it("are not used if somebody else has them", async () => {
    await segment.start("--dhcp-range=192.168.77.100,192.168.77.101,2m");
    // The server offers the same address again.
    const address = await run(taskOf("t1"));
    await remove("t1");
    const neighbour = scratchNetns();
    segment.connect(neighbour, "eth0");
    neighbour.exec("ip", "addr", "add", address, "dev", "eth0");
    const running = run(taskOf("t2"));
    await until("decline", () => segment.messages().includes("DHCPDECLINE"));
    clock.skip(10_000);
    expect(await running).to.match(/^192\.168\.77\.10[01]\/24$/);
    expect(await running).to.not.equal(address);
    neighbour.remove();
  });

  it("are missing with a clear error if no server answers", async () => {
    const running = run(taskOf("t1"));
    await until("question", () => lan.problems().length === 1);
    clock.skip(20_000);
    const error = await running.then(
      () => "",
      ({ message }: Error) => message,
    );
    expect(error).to.match(/^network lan: no address within 15 s, because no DHCP server answers\. Check that/);
  });

  it("are leased with IPv6 too", async () => {
    await stopAgent();
    startAgent(networkOf({ ipv4: false, ipv6: true }));
    await segment.start("--enable-ra", "--dhcp-range=fd77::100,fd77::1ff,64,2m");
    await run(taskOf("t1"));
    const address = lan.of("t1")[0]!.ipv6.replace("/128", "");
    expect(address).to.match(/^fd77::1[0-9a-f]{2}$/);
    expect(inside("ip", "-6", "addr", "show", "eth0")).to.contain(`${address}/128`);
    await until("route", () => inside("ip", "-6", "route").includes("fd77::/64"));
    expect(inside("ping", "-6", "-c1", "-W2", "fd77::1")).to.contain("1 received");
    expect(segment.lookUp("web-1", "AAAA")).to.equal(address);
    const replies = () => segment.messages().filter((type) => type === "DHCPREPLY").length;
    const before = replies();
    clock.skip(MINUTE);
    await until("renewal", () => replies() > before);
    await remove("t1");
    await until("release", () => segment.messages().includes("DHCPRELEASE"));
  });

  it("come from a router's advertisements with IPv6", async () => {
    await stopAgent();
    startAgent(networkOf({ ipv4: false, ipv6: true }));
    await segment.start("--enable-ra", "--dhcp-range=fd77::,ra-only");
    await run(taskOf("t1"));
    const { ipv4, ipv6 } = lan.of("t1")[0]!;
    expect({ ipv4, ipv6 }).to.deep.equal({ ipv4: "", ipv6: "fd77::ff:fe00:7/64" });
    expect(inside("ping", "-6", "-c1", "-W2", "fd77::1")).to.contain("1 received");
  });
});
