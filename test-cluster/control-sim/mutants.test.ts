import { expect } from "chai";
import { MUTANTS } from "#test-cluster/control-sim/mutants.ts";
import { staleEdits } from "#test-cluster/sim-kit/mutation.ts";

it("the mutants of the control plane fit its code", () => {
  expect(staleEdits(MUTANTS)).to.deep.equal([]);
  expect(MUTANTS.length).to.be.at.least(10);
});
