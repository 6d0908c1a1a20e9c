import { expect } from "chai";
import { readVariables, variableDoubts } from "./variables.ts";

describe("the value of a variable in a secret", () => {
  // Repositories have been created with these values, so they must never change.
  for (const [written, value, doubt, encoding] of [
    ['"sesame" # in the vault', '"sesame" # in the vault', "after its closing quote"],
    ['"sesame" # "old"', 'sesame" # "old', "after its closing quote"],
    ["'sesame';", "'sesame';", "after its closing quote"],
    ["sesame\t#old", "sesame\t#old", "comment"],
    [" # sesame", "# sesame", "comment"],
    ['"sesame', '"sesame', "not closed"],
    ["“sesame”", "“sesame”", "typographic"],
    ['"open\u00a0sesame"', "open\u00a0sesame", "invisible"],
    ["sesame\u200b", "sesame\u200b", "invisible"],
    ["sesameü", "sesame\ufffd", "UTF-8", "latin1"],
    ["#ses#ame's", "#ses#ame's"],
    [' "sesame # ü" ', "sesame # ü"],
    [`'"sesame" # in the vault'`, '"sesame" # in the vault'],
  ])
    it(`${written} is ${value}, ${doubt ? "with" : "without"} a warning`, () => {
      const data = Buffer.from(`# a "note" # b=c #\r\nSESAME=${written}\r\n`, encoding);
      expect(readVariables(data).get("SESAME")).to.equal(value);
      const doubts = variableDoubts(data).join();
      if (doubt === undefined) expect(doubts).to.equal("");
      else
        expect(doubts)
          .to.include("line 2")
          .and.include(doubt)
          .and.not.match(/sesame/i);
    });

  it("is the same in the UTF-16 of PowerShell", () => {
    expect(readVariables(Buffer.from("\ufeffSESAME=klíč\r\n", "utf16le")).get("SESAME")).to.equal("klíč");
  });
});
