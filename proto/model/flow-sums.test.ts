import { expect } from "chai";
import { Flow } from "#proto/gen/control.ts";
import { createFlowSums } from "#proto/model/flow-sums.ts";

describe("sums of flows", () => {
  const flow = (port: number, more: Partial<Flow>): Flow =>
    Flow.fromPartial({ from: { kind: "service", id: "a" }, to: { kind: "outside" }, port, ...more });

  it("have one entry for each pair of ends, network and port", () => {
    const sums = createFlowSums();
    const first = flow(80, { connections: 1, sentBytes: 5, rttUs: 30 });
    sums.add(first);
    sums.add(flow(443, { refused: 2 }));
    sums.add(flow(80, { connections: 2, sentBytes: 7, unanswered: 1 }));
    expect(sums.all()).to.deep.equal([
      flow(80, { connections: 3, sentBytes: 12, unanswered: 1, rttUs: 30 }),
      flow(443, { refused: 2 }),
    ]);
    expect(first.connections).to.equal(1);
  });
});
