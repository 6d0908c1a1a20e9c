import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { sizesOf } from "./folder-sizes.ts";

describe("sizesOf", () => {
  it("measures once for equal calls at the same time", async () => {
    const folder = mkdtempSync(join(tmpdir(), "tswarm-sizes-"));
    try {
      const [first, second] = [sizesOf([folder]), sizesOf([folder])];
      expect(first).to.equal(second);
      const before = (await first).get(folder)!;
      writeFileSync(join(folder, "file"), "x".repeat(100_000));
      expect((await sizesOf([folder])).get(folder)).to.be.greaterThan(before);
    } finally {
      rmSync(folder, { recursive: true });
    }
  });
});
