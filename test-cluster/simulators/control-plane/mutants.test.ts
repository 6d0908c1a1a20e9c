import { expect } from "chai";
import { MUTANTS } from "#test-cluster/simulators/control-plane/mutants.ts";
import { staleEdits } from "#test-cluster/simulators/kit/mutation.ts";

it("the mutants of the control plane fit its code", () => {
  expect(staleEdits(MUTANTS)).to.deep.equal([]);
  expect(MUTANTS.length).to.be.at.least(10);
});
