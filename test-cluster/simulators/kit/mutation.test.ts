import { expect } from "chai";
import { applyEdit } from "./mutation.ts";

const SOURCE = `
const add = (count: number) => {
  // A total of all
  if (count > limit && isOpen("a b")) total.push(count);
  return total.length;
};
`;

describe("source mutations", () => {
  it("replace the text regardless of its formatting", () => {
    const changed = applyEdit(SOURCE, { from: 'if (count > limit &&\n isOpen("a b"))', to: "if (true)" });
    expect(changed).to.equal(SOURCE.replace('if (count > limit && isOpen("a b"))', "if (true)"));
  });

  it("still apply after a variable was renamed, and use its new name", () => {
    const changed = applyEdit(SOURCE, { from: "if (n > limit && isOpen", to: "if (n < limit && isOpen" });
    expect(changed).to.equal(SOURCE.replace("count > limit", "count < limit"));
  });

  it("don't apply if the code has changed", () => {
    for (const from of ["if (count >= limit", 'isOpen("a c")', "a.b.c(d)", "return (count"])
      expect(applyEdit(SOURCE, { from, to: "" }), from).to.equal(undefined);
  });

  it("don't apply if several places match", () => {
    expect(applyEdit("a.remove(x); b.remove(y);", { from: "c.remove(z)", to: "" })).to.equal(undefined);
    expect(applyEdit("a.remove(x); a.remove(x);", { from: "a.remove(x)", to: "" })).to.equal(undefined);
    expect(applyEdit("a.remove(x); b.remove(y);", { from: "a.remove(x)", to: "a" })).to.equal("a; b.remove(y);");
  });
});
