import { expect } from "chai";
import { accountIds, delegatedIds, freeRange, RANGES, rangeOf } from "./ranges.ts";

describe("ranges of user namespaces", () => {
  const usual = freeRange("task", new Set(), []);

  it("are all different until none is left", () => {
    const used = new Set<number>();
    for (let i = 0; i < RANGES; i++) used.add(freeRange(`task${i}`, used, []));
    expect(used.size).to.equal(RANGES);
    expect([...used].filter((id) => rangeOf(id + 65_535) !== id)).to.deep.equal([]);
    expect(() => freeRange("task", used, [])).to.throw("no range of ids is free");
  });

  it("avoid the ids of the node's users, to the last one", () => {
    const beside = delegatedIds(`# comment\n\nann:${usual - 10}:10\nbob:${usual + 65_536}:10\nbroken:x\n`);
    expect(freeRange("task", new Set(), beside)).to.equal(usual);
    for (const reserved of [delegatedIds(`ann:${usual - 10}:11`), accountIds(`bob:x:${usual + 65_535}:5::/:`)])
      expect(freeRange("task", new Set(), reserved)).to.equal(usual + 65_536);
  });
});
