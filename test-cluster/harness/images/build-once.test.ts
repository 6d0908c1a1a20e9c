import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { buildOnce } from "./build-once.ts";

describe("a cached build", () => {
  let folder: string;
  let dir: string;
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), "build-once-"));
    dir = join(folder, "result");
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  it("is made only once", () => {
    for (const name of ["first", "second"]) buildOnce(dir, (unfinished) => writeFileSync(join(unfinished, name), ""));
    expect(readdirSync(folder, { recursive: true })).to.deep.equal(["result", "result/first"]);
  });

  it("is that of another process, if that finishes first", () => {
    buildOnce(dir, (unfinished) => {
      writeFileSync(join(unfinished, "own"), "");
      mkdirSync(dir);
      writeFileSync(join(dir, "other"), "");
    });
    expect(readdirSync(folder, { recursive: true })).to.deep.equal(["result", "result/other"]);
  });

  it("leaves nothing if it fails", () => {
    expect(() => buildOnce(dir, () => expect.fail("no mirror"))).to.throw("no mirror");
    expect(readdirSync(folder)).to.deep.equal([]);
  });
});
