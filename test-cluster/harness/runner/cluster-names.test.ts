import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";

const E2E = join(import.meta.dirname, "../../e2e");
const NAME = /(?:(?:startCluster|startSite|describeRows)\(\s*|const NAME = )"([\w-]+)"/g;

describe("test files that run side by side", () => {
  it("give their clusters different names", () => {
    const namesIn = (file) => new Set(Array.from(readFileSync(join(E2E, file), "utf8").matchAll(NAME), (m) => m[1]));
    const names = globSync("**/*.ts", { cwd: E2E }).flatMap((file) => [...namesIn(file)]);
    expect(names).to.have.length.above(50);
    expect(names.filter((name, i) => names.indexOf(name) < i)).to.eql([]);
  });
});
