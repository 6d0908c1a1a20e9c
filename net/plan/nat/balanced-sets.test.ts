import { expect } from "chai";
import * as fc from "fast-check";
import { type Affinity, type Balancing, BUCKETS } from "#net/model/balancing.ts";
import { digestHex } from "#net/model/digest.ts";
import { targetOf } from "#net/plan/plan-host.ts";
import { attach, container, emptyHost, host, overlayNetwork, virtualService } from "#net/plan/testing/testdata.ts";
import { bucketLookup, bucketMap } from "./balanced-sets.ts";

const app = overlayNetwork(1);
const upTo = (count: number): number[] => Array.from({ length: count }, (_, i) => i + 1);
const address = (n: number): string => `10.1.0.${n}`;
const address6 = (n: number): string => `fd00:1::${n.toString(16)}`;

/** The addresses n and 100 + n belong to the replica n. */
const AFFINITY: Affinity = {
  mode: "client-ip",
  serviceId: "web",
  networkId: app.id,
  keys: Object.fromEntries(upTo(199).flatMap((n) => [address(n), address6(n)].map((each) => [each, String(n % 100)]))),
};
const buckets = (backends: readonly number[]): readonly string[] =>
  bucketMap(AFFINITY, 4, backends.map(address)).backends;
const replicas = fc.uniqueArray(fc.integer({ min: 1, max: 20 }), { minLength: 1, maxLength: 20 });

/** The backends of each set, for the host and for 30 containers that have a shortcut and two virtual IPs. */
const planned = (balancing: Balancing, numbers: readonly number[]) => {
  const service = { ...virtualService(app, "web", 250, numbers), balancing };
  const containers = upTo(30).map((n) => container(`t${n}`, attach(app, 200 + n)));
  const port = { protocol: "tcp", port: 80, target: 80, balancing } as const;
  const shortcut = { ...port, addresses: ["192.0.2.1"], backends: numbers.map(address) };
  const desired = host({
    networks: [{ ...app, services: [service] }],
    containers,
    published: [80, 81].map((number) => ({ ...port, port: number, hostIp: "", backends: service.backends })),
    shortcuts: [{ taskIds: containers.map(({ taskId }) => taskId), ports: [shortcut] }],
  });
  const target = targetOf(desired, emptyHost());
  const setsIn = (ns: string): string[][] =>
    [...target.get(ns)!.ruleset!.backends.values()].map((backends) => backends.map((each) => AFFINITY.keys[each]!));
  return { ofHost: setsIn(""), ofContainers: containers.map(({ netns }) => setsIn(netns)) };
};

describe("load balancing client-ip", () => {
  it("moves a client only from a backend that leaves, or to one that is new", async () => {
    await fc.assert(
      fc.property(replicas, replicas, (before, after) => {
        const staying = before.filter((n) => after.includes(n)).map(address);
        const [from, to] = [buckets(before), buckets(after)];
        expect(new Set(to)).to.deep.equal(new Set(after.map(address)));
        return from.every((old, i) => old === to[i] || !staying.includes(old) || !staying.includes(to[i]!));
      }),
    );
  });

  it("gives a task the clients of the one that it replaces, and moves no others meanwhile", async () => {
    await fc.assert(
      fc.property(replicas, ([old, ...others]) => {
        const before = buckets([old!, ...others]);
        expect(buckets([old!, 100 + old!, ...others])).to.deep.equal(before);
        const after = before.map((backend) => (backend === address(old!) ? address(100 + old!) : backend));
        expect(buckets([...others, 100 + old!])).to.deep.equal(after);
      }),
    );
  });

  it("gives each of up to 10 replicas its share, within a quarter", () => {
    for (const count of upTo(10))
      for (const { length } of Map.groupBy(buckets(upTo(count)), String).values())
        expect((length * count) / BUCKETS).to.be.within(0.75, 1.25);
  });

  it("chooses as nodes of other versions do", () => {
    expect(digestHex(bucketLookup(AFFINITY, 4) + buckets(upTo(7)).join())).to.equal("4f37ceed0110f599");
  });

  it("gives a container one task for all ways to the service, and the host one map for all ports of a family", () => {
    const { ofHost, ofContainers } = planned(AFFINITY, [2, 3, 4]);
    expect(ofHost.map(({ length }) => length)).to.deep.equal([BUCKETS, BUCKETS]);
    expect([...new Set(ofContainers.map((sets) => sets.join(" ")))]).to.have.members(["2 2 2", "3 3 3", "4 4 4"]);
  });
});

describe("load balancing local-first", () => {
  it("uses the backends of this node, or all if it has none", () => {
    const balancing: Balancing = { mode: "local-first", local: [2, 4].flatMap((n) => [address(n), address6(n)]) };
    const used = (numbers: number[]): string[] => {
      const { ofHost, ofContainers } = planned(balancing, numbers);
      return [...new Set([...ofHost, ...ofContainers.flat()].map(String))];
    };
    expect(used([2, 3, 4])).to.deep.equal(["2,4"]);
    expect(used([3, 5])).to.deep.equal(["3,5"]);
  });
});
