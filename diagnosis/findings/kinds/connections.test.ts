import { expect } from "chai";
import { NOW, sampleCluster, sampleFlow, sampleNode, sampleProbe } from "#dashboard/testing/sample-cluster.ts";
import { findingsOf as findAll } from "#diagnosis/findings/findings.ts";
import { applyMessage, type Changes, emptyRecords } from "#diagnosis/records/changes.ts";
import { clusterOf } from "#diagnosis/records/cluster.ts";
import type { ProbeRecord } from "#diagnosis/records/records.ts";

const SMALL = sampleCluster({ nodes: 3, services: 6, tasksPerService: 1 });

/** The findings of a cluster in which these pings are wrong. Pairs are written as "CLIENT>SERVER", with numbers. */
const findingsOf = (pairs: string, probe: Partial<ProbeRecord> = {}, more: Changes = {}) => {
  const records = emptyRecords();
  const probes = pairs.split(" ").map((pair) => {
    const [from, to] = pair.split(">").map((number) => `service-${number}`) as [string, string];
    return [`${from}>${to}`, sampleProbe({ from, to, ...probe })] as const;
  });
  const source = { state: { at: NOW, error: "" } };
  const changes: Changes = { ...SMALL, source, ...more, probe: { ...Object.fromEntries(probes), ...more.probe } };
  applyMessage(records, { now: NOW, isComplete: true, changes });
  return findAll(clusterOf(records, NOW));
};

/** Something passes between the nodes. */
const ANSWERED = { "service-6>service-5": sampleProbe({ from: "service-6", to: "service-5", wrong: 0 }) };

describe("findings from pings", () => {
  const CASES: readonly (readonly [what: string, pairs: string, titles: readonly string[]])[] = [
    ["one pair", "1>2", ["service-2 can't be reached by service-1"]],
    [
      "a server that no client reaches",
      "4>2 1>2 3>2",
      ["service-2 can't be reached by service-1 and 2 other services"],
    ],
    ["a client that reaches no server", "1>2 1>3", ["service-2 and 1 other service can't be reached by service-1"]],
    [
      "a service that neither reaches others nor is reached",
      "1>2 2>1 3>2",
      ["service-2 and 2 other services can't reach each other"],
    ],
    [
      "two causes",
      "1>2 3>2 4>2 5>6",
      ["service-2 can't be reached by service-1 and 2 other services", "service-6 can't be reached by service-5"],
    ],
  ];
  for (const [what, pairs, titles] of CASES)
    it(`are one for each cause: ${what}`, () =>
      expect(findingsOf(pairs, {}, { probe: ANSWERED }).map(({ title }) => title)).to.deep.equal(titles));

  it("say what helps, and since when", () => {
    expect(findingsOf("1>2")[0]).to.deep.include({
      kind: "wrong",
      text: "Pings from node-1 to node-2 get no answer",
      since: NOW - 60_000,
      command: "tsctl net why service-1 service-2",
    });
  });

  it("name services that reach each other without a network", () => {
    expect(findingsOf("1>4", { isExpected: false })[0]).to.include({
      title: "service-4 can be reached by service-1",
      text: "Pings are answered, although no network connects them",
    });
  });

  it("name two nodes if nothing passes between them", () => {
    const [finding, ...others] = findingsOf("1>2 3>4");
    expect(others).to.deep.equal([]);
    expect(finding).to.include({
      title: "The containers of node-1 and node-2 can't reach each other",
      command: "tsctl net why service-1 service-2",
    });
    expect(findingsOf("1>2 3>4", {}, { probe: ANSWERED })).to.have.length(2);
  });

  it("are left out if another finding names the cause", () => {
    const titlesWith = (more: Changes): string[] => findingsOf("1>2 3>4", {}, more).map(({ title }) => title);
    const address = "192.0.2.12";
    const missing = {
      kind: "path",
      object: `node ${address}`,
      problem: "missing",
      expected: "",
      found: "",
      since: NOW,
      action: "",
      outcome: "open",
      path: { scope: "node", node: address, from: "", to: "" },
    };
    const drift = { "node-1": { checked: 9, differences: [missing], repaired: [] } };
    const node = { ...SMALL.node, "node-2": sampleNode({ name: "node-2", address }) };
    expect(titlesWith({ drift, node })).to.deep.equal(["The containers of node-1 and node-2 can't reach each other"]);
    const down = { ...SMALL.node, "node-2": sampleNode({ name: "node-2", isReady: false, problem: "no heartbeat" }) };
    expect(titlesWith({ node: down })).to.deep.equal(["node-2 is down"]);
    const flow = { flow: sampleFlow({ from: "service-1", to: "service-2", failed: 3, reason: "no answer" }) };
    expect(findingsOf("1>2", {}, { flow }).map(({ title }) => title)).to.deep.equal([
      "service-1 can't connect to service-2",
    ]);
  });
});
