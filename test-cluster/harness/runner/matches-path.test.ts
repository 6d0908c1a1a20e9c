import { matchesGlob } from "node:path";
import { expect } from "chai";
import { matchesPath } from "./matches-path.ts";

describe("matchesPath", () => {
  it("agrees with Node.js", () => {
    const globs = ["a/**", "**/*.ts", "a/**/b.ts", "{a,b/{c,d}}/*", "a/!(b.ts)", "a/[bc].t?", "a/b.ts", "**/b/**", "*"];
    const paths = ["a", "b.ts", "a/b.ts", "a/c.ts", "a/b/b.ts", "b/d/e", "b/e/a", "ab/b.ts"];
    const table = (matches) => globs.map((glob) => paths.filter((path) => matches(path, glob)));
    expect(table(matchesPath)).to.eql(table(matchesGlob));
  });
});
