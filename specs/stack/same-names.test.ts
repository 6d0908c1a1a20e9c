import { expect } from "chai";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

describe("names in a stack file that differ only in case", () => {
  it("cause a warning if they are of one kind", () => {
    const { warnings } = parseStack("services: { web: { image: a }, Web: { image: a } }\nnetworks: { WEB: {} }", {
      name: "s",
    });
    expect(warnings).to.have.length(1);
    expect(warnings[0]).to.include("services s_web and s_Web differ only in case");
  });
});
