import { expect } from "chai";
import { Assignment, Assignments_Kind, NetworkItems } from "#proto/gen/dispatcher.ts";
import { createUnsentView } from "./unsent-view.ts";

const drained = (taskId: string, key = taskId): Assignment =>
  Assignment.fromPartial({ key, item: { $case: "drained", value: { taskId } } });

describe("the unsent part of a node view", () => {
  it("contains the newest state of each item, and the networks when the message is created", () => {
    let read = 0;
    const view = createUnsentView({ put: [drained("a")], remove: [] }, () => [
      NetworkItems.fromPartial({ networkId: `net${++read}` }),
    ]);
    view.change({ put: [drained("b")], remove: ["a"] });
    const message = { appliesTo: 0, put: [drained("b")], remove: [], networks: [{ networkId: "net1" }] };
    expect(view.next()).to.containSubset({ ...message, kind: Assignments_Kind.COMPLETE, sequence: 1 });
    expect([view.next(), read, view.newest]).to.deep.equal([undefined, 1, 1]);
    view.change({ put: [drained("c"), drained("1", "d")], remove: ["b"] });
    view.change({ put: [drained("2", "d")], remove: ["c"] });
    expect(view.newest).to.equal(2);
    const { kind, put, remove, networks } = view.next()!;
    expect(kind).to.equal(Assignments_Kind.INCREMENTAL);
    expect({ put, remove }).to.deep.equal({ put: [drained("2", "d")], remove: ["b", "c"] });
    expect(networks.map(({ networkId }) => networkId)).to.deep.equal(["net2"]);
    view.change({ put: [], remove: [] });
    expect(view.next()).to.deep.include({ sequence: 3, put: [], remove: [] });
  });

  it("does not grow with the number of changes while the agent does not read", () => {
    const view = createUnsentView({ put: [], remove: [] }, () => []);
    const sizes = new Set<number>();
    for (let n = 0; n < 1_000; n++) {
      view.change({ put: [drained(String(1_000 + n), "item")], remove: [] });
      sizes.add(view.bytes);
    }
    expect([...sizes])
      .to.have.length(1)
      .and.not.include(0);
    view.next();
    expect(view.bytes).to.equal(0);
  });
});
