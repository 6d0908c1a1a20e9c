import { expect } from "chai";
import type { Clock } from "#base/clock.ts";
import { silentLogger } from "#base/log.ts";
import type { ApplyReport } from "#net/exec/host-networking.ts";
import type { FirewallFinding } from "#net/firewall/examine.ts";
import type { InvalidItem } from "#net/model/valid-networks.ts";
import type { Difference } from "#net/plan/differences.ts";
import { attach, container, host, overlayNetwork } from "#net/plan/testing/testdata.ts";
import type { DnsProblem } from "#node-agent/network/dns/dns-servers.ts";
import type { LanProblem } from "#node-agent/network/lan/lan-addresses.ts";
import { describeObject } from "#node-agent/network/reconciler/describe-object.ts";
import { startDoctor } from "#node-agent/network/reconciler/doctor.ts";
import type { PathProblem } from "#node-agent/network/reconciler/path-states.ts";

const difference = (change: Partial<Difference> = {}): Difference => ({
  kind: "link",
  namespace: "o-4097",
  object: "br0",
  problem: "missing",
  expected: "bridge",
  found: "",
  link: change.object ?? "br0",
  ...change,
});

const setUp = () => {
  let time = 0;
  const timers = new Set<{ at: number; callback: () => void }>();
  const clock: Clock = {
    now: () => 1_000_000 + time,
    monotonic: () => time,
    after(ms, callback) {
      const timer = { at: time + ms, callback };
      timers.add(timer);
      return () => void timers.delete(timer);
    },
  };
  const repaired: (readonly string[] | "all")[] = [];
  /** Times of the repairs. */
  const at: number[] = [];
  const kernel = {
    drift: [] as Difference[],
    errors: [] as ApplyReport["errors"][number][],
    differs: [] as Difference[],
    /** What only one inspection finds, for each of the next ones. */
    passing: [] as Difference[][],
    firewalls: [] as FirewallFinding[],
    isWired: true,
  };
  const ports: number[] = [];
  const lan: LanProblem[] = [];
  const dns: DnsProblem[] = [];
  const paths: PathProblem[] = [];
  const invalid: InvalidItem[] = [];
  const doctor = startDoctor({
    clock,
    logger: silentLogger,
    needsNetworking: () => kernel.isWired,
    testIdleFirewalls: () => kernel.firewalls,
    settle: async () => {},
    async repair(namespaces) {
      repaired.push(namespaces === undefined ? "all" : [...namespaces]);
      at.push(time);
      return { ops: 0, durationUs: 0, flowErrors: [], errors: kernel.errors, drift: kernel.drift };
    },
    encryption: () => ({ encrypted: [], ipsecErrors: {} }),
    inspect: async () => ({
      differences: [...kernel.differs, ...(kernel.passing.shift() ?? [])],
      checked: 9,
      durationUs: 5,
      firewalls: kernel.firewalls,
    }),
    portProblems: () => ports.map((port) => ({ port, protocol: "tcp", text: "in use" })),
    lanProblems: () => lan,
    taskName: (id) => id,
    invalid: () => invalid,
    describeObject: ({ object }) => ({ object }),
  });
  doctor.include({ dnsProblems: () => dns, pathProblems: () => paths });
  const advance = async (ms: number): Promise<void> => {
    for (const end = time + ms; ;) {
      const next = [...timers].sort((a, b) => a.at - b.at)[0];
      if (next === undefined || next.at > end) {
        time = end;
        return;
      }
      time = Math.max(time, next.at);
      timers.delete(next);
      next.callback();
      for (let i = 0; i < 5; i++) await null;
    }
  };
  return { doctor, advance, repaired, at, kernel, ports, lan, dns, paths, invalid };
};

describe("doctor of a node's networking", () => {
  it("tests the firewalls for overlays, also on a node without networking", async () => {
    const { doctor, kernel } = setUp();
    const closed = { isNotice: false, object: "chain", expected: "", found: "", action: "" };
    kernel.firewalls = [
      { ...closed, traffic: "overlay" },
      { ...closed, traffic: "outgoing" },
    ];
    for (kernel.isWired of [true, false]) {
      const { findings } = await doctor.examine({ repair: false, overlays: true });
      expect(findings.map(({ traffic, outcome }) => [traffic, outcome])).to.eql([["overlay", "open"]]);
    }
  });

  it("does not report what differs only because the cluster state has just changed", async () => {
    const { doctor, kernel } = setUp();
    kernel.differs = [difference()];
    kernel.passing = [[difference({ object: "veth1" })], [difference({ object: "veth2" })]];
    const { findings } = await doctor.examine({ repair: false });
    expect(findings.map(({ object }) => object)).to.deep.equal(["br0"]);
  });

  it("repairs changed namespaces, combining simultaneous changes, and everything once a minute", async () => {
    const { doctor, advance, repaired } = setUp();
    doctor.disturbed(["", "o-4097"]);
    await advance(50);
    doctor.disturbed(["o-4097", "c-t1"]);
    await advance(1_000);
    expect(repaired.flat().sort()).to.deep.equal(["", "c-t1", "o-4097"]);
    await advance(60_000);
    expect(repaired.at(-1)).to.equal("all");
  });

  it("repairs repeated changes with increasing delay, and promptly again after a quiet time", async () => {
    const { doctor, advance, at, kernel } = setUp();
    kernel.drift = [difference()];
    for (let i = 0; i < 200; i++) {
      doctor.disturbed(["o-4097"]);
      await advance(100);
    }
    expect(at.length).to.be.below(20);
    const { findings } = await doctor.examine({ repair: false });
    expect(findings[0]!.action).to.match(/^repaired; changed again \d+ times by others$/);
    expect(findings[0]).to.include({ outcome: "repaired", repairs: at.length });
    kernel.drift = [];
    await advance(180_000);
    const before = at.length;
    doctor.disturbed(["o-4097"]);
    await advance(100);
    expect(at.length).to.equal(before + 1);
  });

  it("reports the start time, the action and the reason for a failure", async () => {
    const { doctor, advance, kernel, ports, lan, dns, paths, invalid } = setUp();
    kernel.differs = [difference(), difference({ object: "vxlan0" })];
    kernel.errors = [
      { link: "vxlan0", namespace: "o-4097", object: "o-4097: link add vxlan0", code: "conflict", reason: "taken" },
    ];
    ports.push(80, 81);
    lan.push({ taskId: "t1", network: "lan", text: "no DHCP server answers" });
    dns.push({ taskId: "t2", text: "the port is in use" });
    paths.push({ scope: "node", node: "192.0.2.2", network: undefined, from: "web.1", to: "db.1", silent: 3 });
    const firewall = { traffic: undefined, expected: "accept packets", found: "policy drop", action: "add a rule" };
    kernel.firewalls = [
      { ...firewall, isNotice: false, object: "chain FORWARD of table ip filter" },
      { ...firewall, isNotice: true, object: "port 8080/tcp" },
    ];
    const object = "10.1.0.9 on app1";
    invalid.push({ kind: "endpoint", object, field: "vtep", expected: "an address", found: "drop", taskId: "" });
    await doctor.examine({ repair: true });
    await advance(5_000);
    const { findings, notices, checked } = await doctor.examine({ repair: false, notices: true });
    expect(checked).to.equal(9);
    expect(findings.slice(0, 3).map(({ outcome }) => outcome)).to.eql(["open", "failed", "open"]);
    expect(findings.at(-1)!.path).to.eql({ scope: "node", node: "192.0.2.2", from: "web.1", to: "db.1" });
    expect(notices?.map(({ object }) => object)).to.deep.equal(["port 8080/tcp"]);
    expect(findings.map((f) => [f.kind, f.object, f.action, f.since])).to.deep.equal([
      ["link", "br0", "will be repaired", 1_000_000],
      ["link", "vxlan0", "failed: taken", 1_000_000],
      ["firewall", "chain FORWARD of table ip filter", "add a rule", 1_000_000],
      ["endpoint", "10.1.0.9 on app1", "left out until it is corrected", 1_000_000],
      ["port", "port 80/tcp", "will be published when it is free", 1_000_000],
      ["port", "port 81/tcp", "will be published when it is free", 1_000_000],
      ["lease", "task t1 on network lan", "asking again", 1_000_000],
      ["dns", "task t2", "starting it again", 1_000_000],
      ["path", "node 192.0.2.2", "find out why: tsctl net why web.1 db.1", 1_000_000],
    ]);
  });

  it("reports a new start time for a problem that has disappeared and returned", async () => {
    const { doctor, advance, kernel, ports } = setUp();
    const inUse = 80;
    const sinces = async () => (await doctor.examine({ repair: false })).findings.map(({ since }) => since);
    kernel.differs = [difference()];
    ports.push(inUse);
    expect(await sinces()).to.deep.equal([1_000_000, 1_000_000]);
    // Both disappear between the two requests.
    ports.pop();
    kernel.drift = [difference()];
    await advance(60_000);
    kernel.drift = [];
    ports.push(inUse);
    await advance(60_000);
    expect(await sinces()).to.deep.equal([1_120_000, 1_120_000]);
  });

  it("counts the changes that it has found, and those that it has repaired", async () => {
    const { doctor, kernel } = setUp();
    kernel.drift = [difference(), difference({ object: "vxlan0" })];
    const object = "o-4097: link add vxlan0";
    kernel.errors = [
      { link: "vxlan0", namespace: kernel.drift[1]!.namespace, object, code: "conflict", reason: "taken" },
    ];
    await doctor.examine({ repair: true });
    expect(doctor.drift()).to.deep.equal({ found: 2, repaired: 1 });
  });

  it("does not call rules repaired that it could not set, and forgets the failure when they are back", async () => {
    const { doctor, kernel } = setUp();
    const operation = "host: nft set 1f";
    kernel.drift = [difference({ kind: "nftables", namespace: "", object: "table inet tswarm", link: "", operation })];
    kernel.differs = kernel.drift;
    kernel.errors = [{ link: "", namespace: "", op: "nft-set", object: operation, code: "internal", reason: "busy" }];
    expect((await doctor.examine({ repair: true })).findings[0]!.action).to.equal("failed: busy");
    expect(doctor.drift().repaired).to.equal(0);
    kernel.differs = [];
    expect((await doctor.examine({ repair: false })).findings).to.eql([]);
  });

  it("sends all repairs to followers, but keeps only the last ones", async () => {
    const { doctor, kernel } = setUp();
    const followed: string[] = [];
    const stop = doctor.follow((findings) => followed.push(...findings.map((f) => f.object)));
    kernel.drift = Array.from({ length: 500 }, (_, i) => difference({ object: `l${i}` }));
    const { findings } = await doctor.examine({ repair: true });
    expect(followed).to.have.length(500);
    expect(findings.map((f) => f.object)).to.deep.equal(kernel.drift.slice(400).map((d) => d.object));
    stop();
    await doctor.examine({ repair: true });
    expect(followed).to.have.length(500);
  });

  it("describes objects by the names of networks and tasks", () => {
    const network = overlayNetwork(1);
    const desired = host({ networks: [network], containers: [container("t1", attach(network, 2))] });
    const describeChanged = (change: Partial<Difference>) =>
      describeObject(difference(change), desired, () => "web.1").object;
    for (const change of [{}, { namespace: "", object: "tse4097" }])
      expect(describeObject(difference(change), desired, String).network).to.equal("app1");
    expect(describeChanged({})).to.equal("br0 in overlay app1");
    expect(describeChanged({ namespace: "c-t1", object: "eth0" })).to.equal("eth0 in task web.1");
    expect(describeChanged({ namespace: "", object: "tse4097" })).to.equal(
      "tse4097 (gateway link of overlay app1) on the host",
    );
    expect(describeChanged({ namespace: "c-t1", kind: "namespace", object: "c-t1" })).to.equal("task web.1");
  });
});
