import { expect } from "chai";
import { hostFlags } from "./network-flags.ts";

describe("hostFlags", () => {
  it("accepts the addresses that containers accept", () => {
    const flags = hostFlags(["a:192.0.2.1", "b:::1", "c:[::2]", "d:host-gateway"], "192.0.2.9");
    expect(flags.filter((flag) => flag !== "--add-host")).to.deep.equal([
      "a:192.0.2.1",
      "b:::1",
      "c:::2",
      "d:192.0.2.9",
    ]);
  });

  for (const entry of ["a", "a:b", ":192.0.2.1"])
    it(`refuses ${entry}`, () => expect(() => hostFlags([entry], "")).to.throw("is not a name with an address"));
});
