import { expect } from "chai";
import { parseJournal } from "#test-cluster/faults/nemesis/operators/journal.ts";

describe("the journal of a container", () => {
  it("says what it found, what it wrote and how it ended", () => {
    const lines = [
      "1.50 start shop_db 1 t1 node2  p0",
      "1.51 found data ",
      "1.52 marked data m1",
      "1.53 wrote data m1:1.",
      "2.53 alive",
      "3.53 wrote data m1:3.",
      "3.70 stop",
    ];
    expect(parseJournal(`${lines.join("\n")}\n`, 1_000)).to.deep.equal({
      service: "shop_db",
      slot: "1",
      taskId: "t1",
      node: "node2",
      release: "",
      password: "p0",
      startedAt: 2_500,
      lastSeenAt: 4_700,
      wasStopped: true,
      mounts: [{ volume: "data", found: "", marked: "m1", records: ["m1:1.", "m1:3."] }],
    });
  });

  it("has the node as the slot of a global service", () => {
    for (const slot of ["0", "", "wjb7526vtepo"])
      expect(parseJournal(`1.00 start shop_monitor ${slot} t1 node2  \n`, 0).slot).to.equal("node2");
  });

  it("leaves out a line that is still being written", () => {
    expect(parseJournal("1.00 start shop_web 1 t1 node2 r1 p", 0)).to.equal(undefined);
    expect(parseJournal("1.00 start shop_web 1 t1 node2 r1 p0\n2.0", 0).lastSeenAt).to.equal(1_000);
  });
});
