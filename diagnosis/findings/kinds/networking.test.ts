import { expect } from "chai";
import { mapByNode } from "#dashboard/model/map.ts";
import { NOW, sampleCluster, sampleFlow, sampleNode, sampleProbe } from "#dashboard/testing/sample-cluster.ts";
import { findingsOf } from "#diagnosis/findings/findings.ts";
import { brokenPaths } from "#diagnosis/findings/node-paths.ts";
import { applyMessage, type Changes, emptyRecords } from "#diagnosis/records/changes.ts";
import { clusterOf } from "#diagnosis/records/cluster.ts";

const NUMBERS = [1, 2, 3, 4];

/** A cluster of four nodes. `silent` has what each node reports as not answering, by its number. */
const read = (silent: Readonly<Record<number, string>>, more: Changes = {}) => {
  const node = NUMBERS.map((n) => [`node-${n}`, sampleNode({ name: `node-${n}`, address: `192.0.2.${n}` })]);
  const drift = Object.entries(silent).map(([n, object]) => {
    const report = { kind: "path", object, problem: "missing", expected: "", found: "no answer", since: NOW };
    const path = {
      scope: object.split(" ")[0],
      node: /\bnode (\S+)$/.exec(object)?.[1] ?? (object === "all other nodes" ? "" : "192.0.2.3"),
      from: "web.1",
      to: /^container (.*)/.exec(object)?.[1] ?? "db.1",
    };
    const network = /\bnetwork (\S+)/.exec(object)?.[1];
    const differences = [{ ...report, at: 0, action: "", outcome: "open", network, path }];
    return [`node-${n}`, { checked: 9, differences, repaired: [] }];
  });
  const records = emptyRecords();
  const sample = sampleCluster({ nodes: 4, services: 4, tasksPerService: 4 });
  for (const changes of [sample, { node: Object.fromEntries(node), drift: Object.fromEntries(drift) }, more])
    applyMessage(records, { now: NOW, isComplete: false, changes });
  const cluster = clusterOf(records, NOW);
  return { ...cluster, findings: findingsOf(cluster) };
};

const titlesOf = (...args: Parameters<typeof read>): string[] => read(...args).findings.map(({ title }) => title);

describe("findings about paths between nodes", () => {
  const FIREWALL = { 1: "node 192.0.2.3", 2: "node 192.0.2.3", 3: "all other nodes", 4: "node 192.0.2.3" };
  const CUT_OFF = "The containers of node-3 are cut off from those of 3 other nodes";

  it("are one for a node behind a firewall, with the pings and connections that fail there", () => {
    const cluster = read(FIREWALL, {
      probe: { a: sampleProbe({ nodes: ["node-1", "node-3"] }) },
      flow: { a: sampleFlow({ from: "service-3", to: "service-4", node: "node-2", failed: 1, reason: "no answer" }) },
    });
    expect(cluster.findings.map(({ title, command, about }) => [title, command, about])).to.deep.equal([
      [CUT_OFF, "tsctl net why web.1 db.1", ["nodes", "node-3"]],
    ]);
    expect(mapByNode(cluster).rows[2]!.text).to.equal("packet loss");
  });

  it("include reports about single networks and containers on that node", () => {
    const parts = { 1: "network app on node 192.0.2.3", 2: "container service-1.3", 3: "all other nodes" };
    expect(titlesOf(parts)).to.deep.equal([CUT_OFF]);
  });

  it("leave failures that have another cause", () => {
    const probe = { a: sampleProbe({ nodes: ["node-1", "node-2"] }) };
    const refused = sampleFlow({ from: "service-3", to: "service-4", node: "node-2", failed: 1, reason: "refused" });
    expect(titlesOf(FIREWALL, { probe, flow: { refused } })).to.deep.equal([
      CUT_OFF,
      "service-3 can't connect to service-4",
      "service-2 can't be reached by service-1",
    ]);
  });

  it("are two for two separate pairs of nodes", () =>
    expect(titlesOf({ 1: "node 192.0.2.2", 2: "node 192.0.2.1", 4: "node 192.0.2.3" })).to.deep.equal([
      "The containers of node-1 and node-2 can't reach each other",
      "The containers of node-3 and node-4 can't reach each other",
    ]));

  it("give each pair of nodes its worst state", () => {
    const lossy = (peer: string) =>
      ({ nodes: ["node-1", peer], network: "app", client: "", server: "", lost: 30, since: NOW }) as const;
    const cluster = read({ 1: "node 192.0.2.2" }, { path: { a: lossy("node-2"), b: lossy("node-3") } });
    expect(Object.fromEntries(brokenPaths(cluster))).to.eql({
      "node-1,node-2": { state: "dead", text: "no answer" },
      "node-1,node-3": { state: "lossy", text: "30 % lost" },
    });
  });

  it("are left out for a node that is down", () => {
    const down = sampleNode({ name: "node-3", address: "192.0.2.3", isReady: false, problem: "no heartbeat" });
    expect(titlesOf(FIREWALL, { node: { "node-3": down } })).to.deep.equal(["node-3 is down"]);
  });

  it("name single networks and containers", () =>
    expect(titlesOf({ 1: "network app on node 192.0.2.2", 2: "container db.1" })).to.deep.equal([
      "node-1 does not reach network app on node-2",
      "node-2 does not reach container db.1",
    ]));

  it("give way to the firewall that the doctor has found, if no trace has found anything", () => {
    const differences = [{ kind: "firewall", object: "", problem: "", action: "", traffic: "overlay", since: NOW }];
    const more = {
      drift: { "node-3": { checked: 9, differences, repaired: [] } },
      explanation: { "node-1,node-3": { reached: false } },
    };
    expect(titlesOf({ 1: "node 192.0.2.3" }, more)).to.eql(["The networking of node-3 is not as it should be"]);
  });
});
