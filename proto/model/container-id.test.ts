import { expect } from "chai";
import * as fc from "fast-check";
import { shortContainerId, withLetterInShortId } from "./container-id.ts";

describe("the short id of a container", () => {
  it("has a letter, because it is a hostname", async () => {
    await fc.assert(
      fc.property(fc.stringMatching(/^[0-9a-z]{25}$/), (id) => {
        const changed = withLetterInShortId(id);
        expect(shortContainerId(changed)).to.match(/[a-f]/);
        expect(changed.slice(1)).to.equal(id.slice(1));
      }),
    );
  });
});
