import { expect } from "chai";
import { NOW, sampleAbout } from "#dashboard/testing/sample-cluster.ts";
import { applyChanges, emptyRecords } from "#diagnosis/records/changes.ts";
import { clusterOf } from "#diagnosis/records/cluster.ts";
import { nodeRecord } from "#diagnosis/records/records-of.ts";
import { Node, NodeState } from "#proto/gen/types.ts";
import { findingsOf } from "./findings.ts";

const remedyFor = (node) => {
  const records = emptyRecords();
  applyChanges(records, { cluster: { cluster: sampleAbout({}) }, node: { n3: nodeRecord(node) } });
  const { command } = findingsOf({ ...clusterOf(records, NOW), isComplete: true }).find(
    ({ code }) => code === "node_down",
  );
  return command;
};

describe("the remedy for a lost node behind NAT", () => {
  for (const [label, destination] of [
    ["pi@home3", "pi@home3"],
    ["pi@home3:2222", "ssh://pi@home3:2222"],
    ["ssh://pi@[2001:db8::1]", "'ssh://pi@[2001:db8::1]'"],
    ["", "root@node3"],
    ["-v", "root@node3"],
    ["ask Sam; he knows", "root@node3"],
  ])
    it(`names ${destination} for the label "${label}"`, () => {
      const node = Node.fromPartial({
        spec: { annotations: { labels: { "tswarm.ssh": label } } },
        description: { hostname: "node3" },
        status: { state: NodeState.NODE_DOWN, addr: "198.18.192.3" },
        tunnel: { address: "198.18.192.3", lanAddr: "192.168.1.10", publicKey: "key" },
      });
      expect(remedyFor(node)).to.equal(`ssh ${destination} systemctl status tswarm-agent`);
    });
});

describe("the remedy for a lost server with a tunnel", () => {
  it("names its public address", () => {
    const status = { state: NodeState.NODE_DOWN, addr: "192.0.2.3" };
    const node = Node.fromPartial({ status, tunnel: { address: "198.18.192.3", publicKey: "key" } });
    expect(remedyFor(node)).to.equal("ssh root@192.0.2.3 systemctl status tswarm-agent");
  });
});
