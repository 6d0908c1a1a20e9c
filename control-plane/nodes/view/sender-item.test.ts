import { expect } from "chai";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type DeepPartial, Node } from "#proto/gen/types.ts";
import { senderItem } from "./items.ts";

describe("the senders of VXLAN", () => {
  const sender = (node: DeepPartial<Node>) =>
    senderItem({ get: () => Node.fromPartial(node) } as unknown as ReadTx, "n1")?.item?.value;
  const status = { addr: "192.0.2.1" };

  it("are a node's addresses in the family of its VTEP, and the one from which it connects", () => {
    const description = { addresses: ["10.0.0.5/32", "10.0.0.0/24", "2001:db8::1/128"] };
    expect(sender({ status: { ...status, sourceAddr: "192.0.2.7" }, description })).to.eql({
      nodeId: "n1",
      addresses: ["192.0.2.1", "10.0.0.5", "192.0.2.7"],
    });
  });

  it("include no node that has left, or whose overlays use its tunnel", () => {
    expect(sender({ status: { ...status, left: true } })).to.equal(undefined);
    expect(sender({ status, tunnel: { carriesOverlays: true } })).to.equal(undefined);
  });
});
