import { expect } from "chai";
import { References } from "./references.ts";

describe("references", () => {
  it("change when an object gets its first reference or loses its last one", () => {
    const references = new References();
    for (const id of ["a", "a", "b"]) references.add(id);
    expect(references.changes()).to.deep.equal({ added: ["a", "b"], removed: [] });
    references.remove("a");
    // Lost and got again in between.
    references.remove("b");
    references.add("b");
    expect(references.changes()).to.deep.equal({ added: [], removed: [] });
    references.remove("a");
    references.add("c");
    references.remove("c");
    expect(references.changes()).to.deep.equal({ added: [], removed: ["a"] });
    expect([...references.ids()]).to.deep.equal(["b"]);
  });
});
