import { expect } from "chai";
import { DoctorResponse } from "#proto/gen/control.ts";
import { Node } from "#proto/gen/types.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

describe("tsctl net tunnels", () => {
  const withAbsentNode = (left: boolean, ...flags: string[]) => {
    const control = {
      listNodes: async () => ({ nodes: [{ node: Node.fromPartial({ id: "n2", tunnel: {}, status: { left } }) }] }),
      async *doctor() {
        yield DoctorResponse.fromPartial({ nodeId: "n2", hostname: "n2", error: "it has no session" });
      },
    };
    return tsctl(new FakeCluster(), ["net", "tunnels", ...flags], { control });
  };

  it("expects no answer from a node that has left, unless it is named", async () => {
    expect(await withAbsentNode(true)).to.include({ code: 0, err: "" });
    expect(await withAbsentNode(true, "--node", "n2")).to.include({ code: 1 });
    expect(await withAbsentNode(false)).to.include({ code: 1 });
  });
});
