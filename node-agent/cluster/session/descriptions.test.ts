import { setImmediate as nextTurn } from "node:timers/promises";
import { expect } from "chai";
import { createOutbox } from "#base/flow-control/outbox.ts";
import { createDescriptions } from "#node-agent/cluster/session/descriptions.ts";
import type { AgentMessage } from "#proto/gen/dispatcher.ts";
import { NodeDescription } from "#proto/gen/types.ts";

describe("descriptions on a stream", () => {
  it("are confirmed with the message that has replaced them, or by the end of the stream", async () => {
    const out = createOutbox<AgentMessage>();
    const { send, confirm } = createDescriptions(out);
    const done: string[] = [];
    const describe = (kernel: string) =>
      void send(NodeDescription.fromPartial({ kernel })).then(() => done.push(kernel));
    describe("a");
    describe("b");
    await out[Symbol.asyncIterator]().next();
    describe("c");
    confirm(1);
    await nextTurn();
    expect(done).to.deep.equal(["a", "b"]);
    confirm(Number.POSITIVE_INFINITY);
    describe("d");
    await nextTurn();
    expect(done).to.have.members(["a", "b", "c", "d"]);
  });
});
