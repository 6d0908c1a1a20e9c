import { readFileSync } from "node:fs";
import { expect } from "chai";
import { generateAll } from "./generate.ts";

describe("the committed eBPF programs", () => {
  it("are what Debian's clang makes of their sources", () => {
    const generated = generateAll();
    const outdated = generated.filter(([path, text]) => readFileSync(path, "utf8") !== text).map(([path]) => path);
    expect(generated).not.to.deep.equal([]);
    expect(outdated, "Run: node scripts/bpf.ts").to.deep.equal([]);
  }).timeout(60_000);
});
