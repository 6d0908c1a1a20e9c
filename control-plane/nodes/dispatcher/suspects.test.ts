import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { EXEMPT_MS, ROUND_MS, ROUNDS, Suspects } from "#control-plane/nodes/dispatcher/suspects.ts";

const WITNESSES = ["a", "b"];

describe("suspected nodes", () => {
  /** Both witnesses miss these nodes, and confirm that when asked. */
  const setup = (nodes: number, missed: string[]) => {
    const clock = createManualClock();
    const lost: string[] = [];
    const suspects = new Suspects({
      clock,
      nodeCount: () => nodes,
      ask: (id, sequence) => WITNESSES.includes(id) && clock.after(0, () => suspects.report(id, missed, sequence)),
      onLost: (id) => lost.push(id),
      onOutage: () => {},
    });
    const report = (ids = missed) => WITNESSES.map((witness) => suspects.report(witness, ids, 0));
    report();
    return { clock, suspects, report, decided: () => clock.pass(ROUNDS * ROUND_MS).then(() => lost) };
  };

  it("refute a report for as long as it is repeated", async () => {
    const { suspects, report, decided } = setup(3, ["x"]);
    suspects.dismiss("x");
    report();
    expect(await decided()).to.deep.equal([]);
    report([]);
    report();
    expect(await decided()).to.deep.equal(["x"]);
  });

  it("are exempt for a while after refuting two witnesses, but not one", async () => {
    const { clock, suspects, report, decided } = setup(3, ["x"]);
    suspects.heard("x");
    report([]);
    report();
    expect(await decided()).to.deep.equal([]);
    report([]);
    await clock.pass(EXEMPT_MS);
    suspects.report("a", ["x"], 0);
    suspects.heard("x");
    report([]);
    report();
    expect(await decided()).to.deep.equal(["x"]);
  });

  it("are lost two at a time only in a larger cluster, and never three", async () => {
    expect(await setup(7, ["x", "y"]).decided()).to.deep.equal([]);
    expect(await setup(8, ["x", "y"]).decided()).to.deep.equal(["x", "y"]);
    expect(await setup(1_000, ["x", "y", "z"]).decided()).to.deep.equal([]);
  });
});
