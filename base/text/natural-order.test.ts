import { expect } from "chai";
import { naturalOrder } from "#base/text/natural-order.ts";

describe("natural order", () => {
  it("compares numbers by value and other text by character", () => {
    const names = ["web.10", "web", "web.2", "api", "web.1", "node10", "node9", "node09", ""];
    expect(names.sort(naturalOrder)).to.deep.equal([
      "",
      "api",
      "node09",
      "node9",
      "node10",
      "web",
      "web.1",
      "web.2",
      "web.10",
    ]);
  });
});
