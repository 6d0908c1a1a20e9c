import { expect } from "chai";
import * as fc from "fast-check";
import { awkwardText, unlessRefused } from "#base/testing/awkward-text.ts";
import { nftJson, runNft } from "#net/kernel/nft.ts";
import { scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { canonicalOptions } from "#net/model/driver-options.ts";
import { withoutInvalid } from "#net/model/valid-networks.ts";
import { quotedLink } from "#net/plan/nat/ruleset.ts";
import { EXAMPLES } from "#net/plan/testing/example-hosts.ts";
import { planHost, renderPlan } from "#net/plan/testing/plans.ts";
import { emptyHost } from "#net/plan/testing/testdata.ts";

const NAME = "com.docker.network.bridge.name";

describe("the name of a link in a rule", () => {
  it("is refused, or nft reads it as that name and as no pattern", async () => {
    const ns = scratchNetns();
    const property = fc.property(fc.array(awkwardText, { minLength: 100 }), (texts) => {
      const names = texts.filter((name) => unlessRefused(() => quotedLink(name)) !== undefined);
      fc.pre(names.length > 0);
      const rules = names.map((name) => `iifname ${quotedLink(name)} accept\n`).join("");
      runNft(ns.path, `flush ruleset\ntable inet t { chain c {\n${rules}}\n}`);
      const read = nftJson(ns.path, "list ruleset").flatMap(({ rule }) => rule?.expr[0].match.right ?? []);
      expect(read).to.deep.equal(names);
      expect(read.join("")).not.to.contain("*");
    });
    try {
      await fc.assert(property, { numRuns: 10 });
    } finally {
      ns.remove();
    }
  });

  it("has only letters, digits, - and _ for a new bridge", () => {
    for (const name of ["t*", 'a"b', "a\\b", "a$b", "a;b", "e+", "a%d", "all"])
      expect(canonicalOptions("bridge", { [NAME]: name }).issues, name).to.have.length(1);
    expect(canonicalOptions("bridge", { [NAME]: "br-a_1" }).issues).to.deep.equal([]);
  });

  it("stays for a stored bridge if nft can match it, and is the default one otherwise", () => {
    const { desired } = EXAMPLES.find((example) => example.desired.networks[0]?.driver === "bridge");
    const [first, ...others] = desired.networks;
    const planWith = (options) => {
      const { valid, invalid } = withoutInvalid({ ...desired, networks: [{ ...first, options }, ...others] });
      expect(invalid).to.deep.equal([]);
      return renderPlan(planHost(valid, emptyHost()));
    };
    expect(planWith({ [NAME]: "a@b" })).to.contain("a@b");
    for (const name of ["t*", 'a"b']) expect(planWith({ [NAME]: name })).to.equal(planWith({}));
  });
});
