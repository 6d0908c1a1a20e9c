import { expect } from "chai";
import { decodeBuildText } from "./build-text.ts";
import { ignoreRules, ignoreTest, renderRule } from "./dockerignore.ts";

describe(".dockerignore", () => {
  const cases: readonly (readonly [rules: string, ignored: string, kept: string])[] = [
    ["d\n! d/keep", "d d/other", "d/keep d/keep/a dd"],
    ["build", "build/a", "Build src/build"],
    ["app/(admin)\nc++\n{a}|b", "app/(admin)/page c++ {a}|b", "app/admin cc b"],
    ["**/*.log\n**.tmp", "a.log a/b/c.log a.log/b a/b.tmp", "a.logs"],
    ["*\n!src/**", "constructor src", "src/a/b"],
    ["./a/\n/b/../c\n.", "a c", "b .git"],
    ["[a-c]?\n\\[id\\]\n[^x]x", "b1 [id] yx", "d1 i xx"],
  ];
  for (const [rules, ignored, kept] of cases)
    it(`applies ${JSON.stringify(rules)}`, () => {
      const paths = `${ignored} ${kept}`.split(" ");
      expect(paths.filter(ignoreTest(ignoreRules(rules, ""))).join(" ")).to.equal(ignored);
    });

  it("has comments only at the beginning of a line", () => {
    expect(ignoreRules("# a\n /a/b \n\n! /c\n #d", "").map(renderRule)).to.deep.equal(["a/b", "!c", "#d"]);
  });

  it("names the line of a malformed pattern", () => {
    for (const pattern of ["[abc", "logs\\x.log", "a\\", "[z-a]", "!"])
      expect(() => ignoreTest(ignoreRules(`fine\n${pattern}`, "file")), pattern).to.throw("file, line 2: ");
  });
});

describe("decodeBuildText", () => {
  it("reads what editors and shells write", () => {
    for (const encoding of ["utf8", "utf16le"] as const)
      for (const end of ["\n", "\r\n", "\r"])
        expect(decodeBuildText(Buffer.from(`\ufeffä${end}b`, encoding), "")).to.equal("ä\nb");
  });

  it("accepts Latin-1 in a comment, and not in a command", () => {
    expect(decodeBuildText(Buffer.from("# ä\nRUN a", "latin1"), "")).to.contain("\nRUN a");
    expect(() => decodeBuildText(Buffer.from("# ä\nRUN ä", "latin1"), "file")).to.throw("file, line 2: ");
  });
});
