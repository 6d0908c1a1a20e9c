import { expect } from "chai";
import type { StreamAnswer } from "#engine-api/http/route.ts";
import { jsonList } from "./json-list.ts";

describe("a list as JSON", () => {
  it("is written in pieces if it is large, as often as it is requested", async () => {
    const items = Array.from({ length: 30 }, (_, id) => ({ id, text: "x".repeat(60_000) }));
    const { stream } = jsonList(items, (item) => item) as StreamAnswer;
    for (const pieces of [await Array.fromAsync(stream), await Array.fromAsync(stream)]) {
      expect(pieces.length).to.be.above(3);
      expect(JSON.parse(pieces.join(""))).to.deep.equal(items);
    }
    expect(jsonList([], Object)).to.deep.equal({ body: [] });
  });
});
