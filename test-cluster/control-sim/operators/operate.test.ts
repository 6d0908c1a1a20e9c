import { expect } from "chai";
import { type Operated, operate } from "#test-cluster/control-sim/operators/operate.ts";
import { OperatorRules, RULES } from "#test-cluster/control-sim/operators/rules.ts";

const SEEDS = 12;
/** The product breaks these rules. A repair removes its rule from this list. */
const BROKEN = ["replaced", "data", "released", "rotated", "drained", "secret", "open"];

describe("simulated operators", function () {
  this.timeout(600_000);
  const runs: Operated[] = [];
  before(async () => {
    for (let seed = 1; seed <= SEEDS; seed++) runs.push(await operate(seed));
  });

  for (const [rule, text] of Object.entries(RULES))
    it(`${BROKEN.includes(rule) ? "find a violation" : "find no violation"} of ${text}`, () => {
      const seeds = runs.flatMap(({ violations }, i) => (violations.has(rule) ? i + 1 : []));
      expect(seeds.length > 0, `violated by the seeds [${seeds}]`).to.equal(BROKEN.includes(rule));
    });

  it("do the same for the same seed, and something else for another one", async () => {
    expect((await operate(1)).story).to.deep.equal(runs[0].story);
    expect(new Set(runs.map(({ story }) => story.join())).size).to.equal(SEEDS);
  });

  it("notice a waiting service of which status says nothing", () => {
    const state = { all: () => [{ spec: { annotations: { name: "app" } }, waitsFor: "db to run" }] };
    const found: string[] = [];
    const rules = new OperatorRules(undefined, state, undefined, (rule) => found.push(rule));
    rules.checkFindings({ out: "app waits for db to run" });
    expect(found).to.deep.equal([]);
    rules.checkFindings({ out: "Nothing is wrong" });
    expect(found).to.deep.equal(["silent"]);
  });
});
