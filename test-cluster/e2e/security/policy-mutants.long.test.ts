import { expect } from "chai";
import { MUTANTS } from "#test-cluster/harness/policy/mutants.ts";
import { restartMutated } from "#test-cluster/harness/policy/mutated-agents.ts";
import { type Site, startSite } from "#test-cluster/harness/policy/site.ts";
import { randomPolicies, trial } from "#test-cluster/harness/policy/trial.ts";

describe("the oracle of network policies", () => {
  let site: Site;
  const failingSeed = async (edit) => {
    await restartMutated(site.cluster, edit);
    return [1, 2, 3, 4].find((seed) => trial(site, randomPolicies(site, seed)).wrong.length > 0);
  };

  before(async () => {
    site = await startSite("tswpolmut", 228, "overlay");
  });
  after(() => site?.cluster.down());

  it("accepts an edit that changes nothing", async () => {
    const [edit] = Object.values(MUTANTS);
    expect(await failingSeed({ ...edit, to: edit.from })).to.equal(undefined);
  });

  for (const [mistake, edit] of Object.entries(MUTANTS))
    it(`notices that ${mistake}`, async () => {
      expect(await failingSeed(edit)).to.be.a("number");
    });
});
