import { expect } from "chai";
import { pagesInside } from "#base/node/buffer-pages.ts";

describe("the pages inside of a block", () => {
  it("leave out those that it shares with its neighbours", () => {
    expect(pagesInside(4_096n, 16_394n, 4_096n)).to.deep.equal({ start: 4_096n, bytes: 16_384n });
    expect(pagesInside(4_112n, 16_394n, 4_096n)).to.deep.equal({ start: 8_192n, bytes: 12_288n });
  });

  it("are none if pages are larger than the block", () => {
    expect(pagesInside(16n, 16_394n, 65_536n).bytes).to.equal(0n);
  });
});
