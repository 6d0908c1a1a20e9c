import { expect } from "chai";
import { staleEdits } from "#test-cluster/simulators/kit/mutation.ts";
import { KINDS } from "./app.ts";
import { CARELESS_MUTANTS } from "./mutants.ts";
import { operate } from "./operate.ts";

describe("a simulated operator who reads no warning", function () {
  this.timeout(600_000);

  for (const [i, kind] of KINDS.entries())
    it(`loses no write to a ${kind}`, async () => {
      const { violations, story } = await operate(KINDS.length + i);
      expect(story[0]).to.include(`"kind":"${kind}"`);
      expect([...violations], story.join("\n")).to.deep.equal([]);
    });

  it("has mutants that fit the code", () => expect(staleEdits(CARELESS_MUTANTS)).to.deep.equal([]));
});
