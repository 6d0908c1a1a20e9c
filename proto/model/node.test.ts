import { expect } from "chai";
import { Node, NodeAvailability, NodeRole, NodeState } from "#proto/gen/types.ts";
import { componentErrors, nodeAvailability, nodeRole, nodeState } from "./node.ts";

describe("questions about a node", () => {
  const answers = (fields: Parameters<typeof Node.fromPartial>[0]) => {
    const node = Node.fromPartial({ description: { componentErrors: ["runtime"] }, ...fields });
    return [nodeState(node), nodeRole(node), nodeAvailability(node), componentErrors(node)];
  };

  it("have Docker's defaults, and only a ready node is degraded", () => {
    expect(answers({})).to.eql(["unknown", "worker", "active", []]);
    const spec = { role: NodeRole.MANAGER, availability: NodeAvailability.DRAIN };
    expect(answers({ spec, status: { state: NodeState.NODE_READY } })).to.eql([
      "ready",
      "manager",
      "drain",
      ["runtime"],
    ]);
  });
});
