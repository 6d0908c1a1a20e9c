import { expect } from "chai";
import type { HostNetworks, PublishedPort } from "#net/model/host-networks.ts";
import { attach, container, host, overlayNetwork, remote, virtualService } from "#net/plan/testing/testdata.ts";
import { flowTargets, staleFlows } from "./stale-flows.ts";

const TCP = 6;
const UDP = 17;
const ICMP = 1;
const app = overlayNetwork(1);
const VIP = "10.1.0.100";
const VIP6 = "fd00:1::64";

const desired = (backends: readonly number[], change: Partial<HostNetworks> = {}): HostNetworks =>
  host({
    networks: [{ ...app, services: [virtualService(app, "web", 100, backends)] }],
    containers: [container("a", attach(app, 2)), container("b", attach(app, 3))],
    remotes: [remote(app, 7), remote(app, 8)],
    ...change,
  });

const flow = (protocol: number, target: string, destination = VIP, destinationPort = 80, isAnswered = true) => ({
  protocol,
  destination,
  destinationPort,
  target,
  isAnswered,
});

const staleSince = (before: HostNetworks | undefined, now: HostNetworks) =>
  staleFlows(now, flowTargets(now), before && flowTargets(before));

describe("stale flows of shortcuts", () => {
  const NODE = "192.0.2.1";
  const leadingTo = (...backends: string[]): HostNetworks => {
    const ports = (["tcp", "udp"] as const).map((protocol) => ({
      addresses: [NODE],
      protocol,
      port: 80,
      target: 8,
      backends,
    }));
    return desired([3], { shortcuts: [{ taskIds: ["a"], ports }] });
  };

  it("are UDP flows that began without the shortcut", () => {
    const found = staleSince(desired([3]), leadingTo("10.1.0.7"));
    expect([...found.keys()]).to.deep.equal(["c-a"]);
    const flows = [
      flow(UDP, NODE, NODE),
      flow(TCP, NODE, NODE),
      flow(UDP, NODE, NODE, 81),
      flow(UDP, "10.1.0.8", "10.1.0.8"),
    ];
    expect(flows.map(found.get("c-a")!)).to.deep.equal([true, false, false, false]);
  });

  it("are UDP flows to a former backend, and connections to a former container", () => {
    const isStale = staleSince(leadingTo("10.1.0.7", "10.1.0.8"), leadingTo("10.1.0.7")).get("c-a")!;
    const staleOf = (protocol: number) => [7, 8, 9].filter((n) => isStale(flow(protocol, `10.1.0.${n}`, NODE)));
    expect([staleOf(UDP), staleOf(TCP)]).to.deep.equal([[8, 9], [9]]);
  });

  it("are UDP flows to an address that the shortcut gains or loses", () => {
    const MOVING = "192.0.2.50";
    const at = (...addresses: string[]): HostNetworks => {
      const ports = [{ addresses, protocol: "udp", port: 80, target: 8, backends: ["10.1.0.7"] } as const];
      return desired([3], { shortcuts: [{ taskIds: ["a"], ports }] });
    };
    expect(staleSince(at(NODE), at(NODE, MOVING)).get("c-a")?.(flow(UDP, MOVING, MOVING))).to.equal(true);
    expect(staleSince(at(NODE, MOVING), at(NODE)).get("c-a")?.(flow(UDP, "10.1.0.7", MOVING))).to.equal(true);
  });

  it("are UDP flows whose shortcut is gone", () => {
    const isStale = staleSince(leadingTo("10.1.0.7"), desired([3])).get("c-a")!;
    expect([UDP, TCP].map((protocol) => isStale(flow(protocol, "10.1.0.7", NODE)))).to.deep.equal([true, false]);
  });
});

describe("stale flows", () => {
  it("are looked for after the end of a former backend, but not of a container that never was one", () => {
    const without = desired([3], { remotes: [] });
    const afterEnd = (...history: HostNetworks[]): string[] => {
      const before = history.reduce((targets, next) => flowTargets(next, targets), flowTargets(without));
      return [...staleFlows(without, flowTargets(without, before), before).keys()];
    };
    expect(afterEnd(desired([3]))).to.deep.equal([]);
    expect(afterEnd(desired([3, 7]), desired([3]), desired([3]))).to.deep.equal(["c-a", "c-b"]);
  });

  it("none are looked for while backends and containers only come", () => {
    const more = desired([3, 7, 8], { remotes: [remote(app, 7), remote(app, 8), remote(app, 9)] });
    expect([...staleSince(desired([3, 7]), more).keys()]).to.deep.equal([]);
    expect([...staleSince(desired([3, 7]), desired([3, 7])).keys()]).to.deep.equal([]);
  });

  it("are looked for in all containers of a network when nothing is known of before", () => {
    expect([...staleSince(undefined, desired([3])).keys()]).to.have.members(["c-a", "c-b"]);
  });

  it("without a connection leave with the backend, connections with the container", () => {
    const left = staleSince(desired([3, 7]), desired([3]));
    expect([...left.keys()]).to.have.members(["c-a", "c-b"]);
    const isStale = left.get("c-a")!;
    expect(isStale(flow(UDP, "10.1.0.7"))).to.equal(true);
    expect(isStale(flow(UDP, "fd00:1::7", VIP6))).to.equal(true);
    expect(isStale(flow(ICMP, "10.1.0.7"))).to.equal(true);
    expect(isStale(flow(UDP, "10.1.0.3"))).to.equal(false);
    expect(isStale(flow(TCP, "10.1.0.7"))).to.equal(false);
    expect(isStale(flow(TCP, "10.1.0.7", VIP, 80, false))).to.equal(true);
    expect(isStale(flow(TCP, "10.1.0.3", VIP, 80, false))).to.equal(false);
    const gone = staleSince(desired([3]), desired([3], { remotes: [remote(app, 8)] })).get("c-b")!;
    expect(gone(flow(TCP, "10.1.0.7"))).to.equal(true);
    expect(gone(flow(TCP, "fd00:1::7", VIP6))).to.equal(true);
    expect(gone(flow(TCP, "10.1.0.8"))).to.equal(false);
    expect(gone(flow(TCP, "10.1.0.2")), "its own").to.equal(false);
  });

  it("of a service that was removed are stale, those of others' translations are not ours", () => {
    const without = desired([], { networks: [app] });
    const isStale = staleSince(desired([3, 7]), without).get("c-a")!;
    expect(isStale(flow(UDP, "10.1.0.3"))).to.equal(true);
    expect(isStale(flow(UDP, "172.17.0.2", "10.1.0.2"))).to.equal(false);
    expect(isStale(flow(UDP, "10.1.0.3", "203.0.113.7"))).to.equal(false);
  });

  it("of a published port are looked for on the host", () => {
    const port = (backends: readonly string[], hostIp = "", protocol: "tcp" | "udp" = "udp"): PublishedPort => ({
      protocol,
      port: 5353,
      hostIp,
      target: 53,
      backends: backends.map((ipv4) => ({ ipv4, ipv6: "" })),
    });
    const now = host({ published: [port(["10.0.0.3"])] });
    const found = staleSince(host({ published: [port(["10.0.0.3", "10.0.0.4"])] }), now);
    expect([...found.keys()]).to.deep.equal([""]);
    const isStale = found.get("")!;
    expect(isStale(flow(UDP, "10.0.0.4", "192.0.2.1", 5353))).to.equal(true);
    expect(isStale(flow(UDP, "10.0.0.3", "192.0.2.1", 5353))).to.equal(false);
    expect(isStale(flow(UDP, "10.0.0.4", "192.0.2.1", 53))).to.equal(false);
    expect(isStale(flow(TCP, "10.0.0.4", "192.0.2.1", 5353))).to.equal(false);
    const tcp = staleSince(undefined, host({ published: [port(["10.0.0.3"], "", "tcp")] })).get("")!;
    expect(tcp(flow(TCP, "10.0.0.4", "192.0.2.1", 5353))).to.equal(false);
    expect(tcp(flow(TCP, "10.0.0.4", "192.0.2.1", 5353, false))).to.equal(true);
    const bound = host({ published: [port(["10.0.0.3"], "192.0.2.9")] });
    expect(staleSince(undefined, bound).get("")!(flow(UDP, "10.0.0.4", "192.0.2.1", 5353))).to.equal(false);
  });

  it("connections to a published port leave with a container that can't end them, such as one on a lost node", () => {
    const member = { ipv4: "10.1.0.254", ipv6: "", mac: "", vtep: "" };
    const ingress = { ...app, mesh: { self: member, others: [] } };
    const published: PublishedPort[] = [
      { protocol: "tcp", port: 80, hostIp: "", target: 80, backends: [{ ipv4: "10.1.0.8", ipv6: "" }] },
    ];
    const withRemotes = (...numbers: readonly number[]) =>
      host({ networks: [ingress], published, remotes: numbers.map((number) => remote(app, number)) });
    const toPort = (target: string, destination = "192.0.2.1") => flow(TCP, target, destination);
    const isStale = staleSince(withRemotes(7, 8), withRemotes(8)).get("")!;
    expect(isStale(toPort("10.1.0.7"))).to.equal(true);
    expect(isStale(toPort("10.1.0.8"))).to.equal(false);
    expect(isStale(toPort("192.0.2.1")), "a program of the host").to.equal(false);
    expect(isStale(toPort("172.17.0.2")), "a container on a bridge").to.equal(false);
    const draining = staleSince(undefined, withRemotes(7, 8)).get("")!;
    expect(draining(toPort("10.1.0.7"))).to.equal(false);
  });
});
