import { expect } from "chai";
import { staleEdits } from "#test-cluster/simulators/kit/mutation.ts";
import { mutants } from "#test-cluster/simulators/raft/mutants/mutants.ts";

describe("mutants of raft", () => {
  it("apply to the current source", () => {
    expect(staleEdits(mutants.flatMap(({ edits }) => edits))).deep.equal([]);
    expect(new Set(mutants.map((m) => m.name)).size).equal(mutants.length);
    expect(mutants.length).at.least(25);
  });
});
