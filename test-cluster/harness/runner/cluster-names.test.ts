import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";

const TEST_CLUSTER = join(import.meta.dirname, "../..");
const NAME = /(?:(?:startCluster|startSite|describeRows)\(\s*|const NAME = |\bname: (?="tsw))"([\w-]+)"/g;

describe("test files that run side by side", () => {
  const read = (file) => readFileSync(join(TEST_CLUSTER, file), "utf8");
  const namesIn = (file) => [...new Set(Array.from(read(file).matchAll(NAME), (match) => match[1]))];
  const files = globSync("**/*.ts", { cwd: TEST_CLUSTER });
  const names = files.flatMap(namesIn);

  it("give their clusters different names", () => {
    expect(names).to.have.length.above(100);
    expect(names.filter((name, i) => names.indexOf(name) < i)).to.eql([]);
  });

  it("don't take another cluster's processes for their own leftovers", () => {
    const marks = files.filter((file) => read(file).includes("footprint(")).flatMap(namesIn);
    expect(marks).to.not.eql([]);
    expect(names.filter((name) => marks.some((mark) => name !== mark && name.includes(mark)))).to.eql([]);
  });
});
