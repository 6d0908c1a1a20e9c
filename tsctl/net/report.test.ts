import { expect } from "chai";
import { FORMATS } from "./report.ts";

describe("the report of network tests", () => {
  const results = [{ from: "a\nok 2 # SKIP", to: "b\u0001", expect: "open", place: "", ok: false, found: "" }];

  it("keeps names from becoming lines or directives of TAP", () => {
    expect(FORMATS.tap(results).split("\n")[2]).to.equal(String.raw`not ok 1 - a\\nok 2 \# SKIP to b\\u0001: open`);
  });

  it("has no control characters in XML", () => {
    expect(FORMATS.junit(results)).to.contain(String.raw`name="a\nok 2 # SKIP to b\u0001: open"`);
  });
});
