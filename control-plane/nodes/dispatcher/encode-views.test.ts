import { expect } from "chai";
import { Assignment, Assignments, Assignments_Kind, ManagerMessage } from "#proto/gen/dispatcher.ts";
import { changesOf, completeItem } from "#proto/node-view/network-items.ts";
import { encodeManagerMessage } from "./encode-views.ts";

describe("encoding of node views", () => {
  it("is equivalent to the generated code, even when an item is sent again", () => {
    const put = Array.from({ length: 300 }, (_, i) =>
      Assignment.fromPartial({
        key: `endpoint/net/t${i}`,
        item: {
          $case: "endpoint",
          value: {
            taskId: `t${i}`,
            vtep: "192.0.2.1",
            drained: i === 1,
            unreadyFor: "",
            canaryShare: 0,
            site: "",
            group: "",
          },
        },
      }),
    );
    const packed = Buffer.alloc(0);
    const networks = ["a", "b"].map((networkId) => ({
      networkId,
      complete: true,
      put: put.slice(0, 9),
      remove: ["endpoint/x"],
      packed,
    }));
    for (const items of [[], put, put.slice(7)]) {
      const own = { put: items, remove: ["task/x"] };
      const value = { kind: Assignments_Kind.INCREMENTAL, appliesTo: 3, sequence: 4, ...own, networks };
      const message: ManagerMessage = { message: { $case: "assignments", value } };
      expect(ManagerMessage.decode(encodeManagerMessage(message))).to.deep.equal(message);
    }
    const large: ManagerMessage = {
      message: {
        $case: "assignments",
        value: Assignments.fromPartial({
          networks: [{ networkId: "net", complete: true, put, remove: ["endpoint/x"] }],
        }),
      },
    };
    const bytes = encodeManagerMessage(large);
    expect(bytes.length).to.be.below(ManagerMessage.encode(large).finish().length / 2);
    const { message } = ManagerMessage.decode(bytes);
    const changes = message?.$case === "assignments" ? changesOf(new Map(), message.value) : undefined;
    expect([...changes!.put]).to.deep.equal(put.map((item) => completeItem("net", item)));
    const heartbeat: ManagerMessage = { message: { $case: "heartbeatAck", value: { heartbeatMs: 5_000 } } };
    expect(ManagerMessage.decode(encodeManagerMessage(heartbeat))).to.deep.equal(heartbeat);
  });
});
