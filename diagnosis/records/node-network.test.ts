import { expect } from "chai";
import { sampleAbout } from "#dashboard/testing/sample-cluster.ts";
import { findingsOf } from "#diagnosis/findings/findings.ts";
import { Node, NodeAvailability, NodeState } from "#proto/gen/types.ts";
import { emptyRecords } from "./changes.ts";
import { clusterOf } from "./cluster.ts";
import { nodeRecord } from "./records-of.ts";

const titlesOf = (addr, sourceAddr, more = {}) => {
  const records = emptyRecords();
  const node = Node.fromPartial({
    id: "id",
    spec: { availability: NodeAvailability.ACTIVE },
    status: { state: NodeState.NODE_READY, addr, sourceAddr },
    description: { hostname: "pi", addresses: ["10.0.0.5/32"], tunnel: { publicKey: "key" } },
    ...more,
  });
  records.cluster.set("cluster", sampleAbout({}));
  records.node.set("id", nodeRecord(node));
  return findingsOf({ ...clusterOf(records, 0), isComplete: true }).map(({ title }) => title);
};

describe("the way to a node", () => {
  it("is a finding if its public address has changed, or NAT hides it", () => {
    expect(titlesOf("203.0.113.5", "203.0.113.6")).to.eql(["The public address of pi has changed"]);
    expect(titlesOf("10.0.0.5", "203.0.113.6")).to.eql(["pi is behind NAT"]);
  });

  it("is none with a tunnel, or if only its session passes a private gateway", () => {
    expect(titlesOf("10.0.0.5", "203.0.113.6", { tunnel: { carriesOverlays: true, publicKey: "key" } })).to.eql([]);
    expect(titlesOf("10.0.0.5", "10.9.0.1")).to.eql([]);
  });

  it("is a finding if its key was refused", () => {
    expect(titlesOf("10.0.0.5", undefined, { tunnel: { publicKey: "" } })).to.eql(["pi can't use WireGuard"]);
  });
});
