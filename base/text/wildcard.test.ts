import { expect } from "chai";
import * as fc from "fast-check";
import { matchesWildcard } from "./wildcard.ts";

describe("wildcards", () => {
  it("match what the same regular expression matches", async () => {
    const textOf = (...letters) => fc.string({ unit: fc.constantFrom(...letters), maxLength: 7 });
    await fc.assert(
      fc.property(textOf("a", "b", "*"), textOf("a", "b"), (pattern, text) => {
        expect(matchesWildcard(pattern, text)).to.equal(new RegExp(`^${pattern.replaceAll("*", ".*")}$`).test(text));
      }),
      { numRuns: 2_000 },
    );
  });
});
