import { expect } from "chai";
import { sampleNetwork, sampleNode, sampleTask } from "#dashboard/testing/sample-cluster.ts";
import type { TaskRecord } from "#diagnosis/records/records.ts";
import { type Pair, pairsOf } from "#diagnosis/sources/probe-pairs.ts";

const NETWORKS = new Map([
  ["front", sampleNetwork()],
  ["back", sampleNetwork()],
  ["local", sampleNetwork({ driver: "bridge" })],
  ["closed", sampleNetwork({ driver: "bridge", isConnecting: false })],
  ["lan", sampleNetwork({ driver: "macvlan", parent: "eth0", isProtected: false })],
  ["ingress", sampleNetwork({ isIngress: true })],
]);
const NODES = new Map([
  ...["n1", "n2", "n3"].map((name) => [name, sampleNode({ name })] as const),
  ["down", sampleNode({ isReady: false })] as const,
]);

const task = (service: string, node: string, addresses: Record<string, string>) =>
  [`${service}-${node}`, sampleTask({ service, node, addresses })] as const;

const pairs = (tasks: readonly (readonly [string, TaskRecord])[], round = 0): Pair[] =>
  pairsOf({ task: new Map(tasks), network: NETWORKS, node: NODES }, round);

describe("pairs of tasks that ping each other", () => {
  it("are all pairs of services, over a common network if there is one", () => {
    const tasks = [
      task("web", "n1", { front: "10.0.0.2", back: "10.1.0.2" }),
      task("db", "n2", { back: "10.1.0.3" }),
      task("client", "n1", { front: "10.0.0.4" }),
    ];
    expect(pairs(tasks).map(({ from, to, address, isExpected }) => [from, to, address, isExpected])).to.deep.equal([
      ["web", "db", "10.1.0.3", true],
      ["web", "client", "10.0.0.4", true],
      ["db", "web", "10.1.0.2", true],
      ["db", "client", "10.0.0.4", false],
      ["client", "web", "10.0.0.2", true],
      ["client", "db", "10.1.0.3", false],
    ]);
  });

  it("are apart on two bridges of one node", () => {
    const tasks = [task("web", "n1", { local: "172.17.0.2" }), task("db", "n1", { closed: "172.18.0.2" })];
    expect(pairs(tasks).map(({ isExpected }) => isExpected)).to.deep.equal([false, false]);
  });

  it("come from each node to each other one after some rounds", () => {
    const on = (service: string) => ["n1", "n2", "n3"].map((node) => task(service, node, { back: `10.1.0.${node}` }));
    const tasks = [...on("web"), ...on("db")];
    const rounds = Array.from({ length: 9 }, (_, round) => pairs(tasks, round)[0]!.nodes.join());
    expect(new Set(rounds).size).to.equal(9);
  });

  const BRIDGE = { local: "172.17.0.2" };
  const UNKNOWN: readonly (readonly [what: string, from: readonly [string, object], to: readonly [string, object]])[] =
    [
      ["bridges of two nodes, which may use the same addresses", ["n1", BRIDGE], ["n2", BRIDGE]],
      ["containers that a network keeps apart", ["n1", { closed: "10.9.0.2" }], ["n1", { closed: "10.9.0.3" }]],
      [
        "a machine on the LAN, which may be reached over the node",
        ["n1", { front: "10.0.0.2" }],
        ["n2", { lan: "10.8.0.3" }],
      ],
      ["ports that are published", ["n1", { ingress: "10.7.0.2" }], ["n2", { ingress: "10.7.0.3" }]],
      ["a node that is down", ["n1", { front: "10.0.0.2" }], ["down", { front: "10.0.0.3" }]],
    ];
  for (const [what, [a, from], [b, to]] of UNKNOWN)
    it(`expect nothing of ${what}`, () => {
      const tasks = [task("web", a, from as Record<string, string>), task("db", b, to as Record<string, string>)];
      expect(pairs(tasks).filter((pair) => pair.from === "web")).to.deep.equal([]);
    });
});
