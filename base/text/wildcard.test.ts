import { expect } from "chai";
import fc from "fast-check";
import { matchesWildcard } from "./wildcard.ts";

describe("wildcards", () => {
  it("match what the same regular expression matches", () => {
    const textOf = (...letters) => fc.string({ unit: fc.constantFrom(...letters), maxLength: 7 });
    fc.assert(
      fc.property(textOf("a", "b", "*"), textOf("a", "b"), (pattern, text) => {
        expect(matchesWildcard(pattern, text)).to.equal(new RegExp(`^${pattern.replaceAll("*", ".*")}$`).test(text));
      }),
      { numRuns: 2_000 },
    );
  });
});
