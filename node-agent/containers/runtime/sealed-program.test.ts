import { spawnSync } from "node:child_process";
import { copyFileSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { followProgram } from "./sealed-program.ts";

describe("followProgram", () => {
  let path: string;
  let errors: unknown[];
  let copy: () => string;
  beforeEach(() => {
    path = join(mkdtempSync(join(tmpdir(), "tswarm-sealed-")), "program");
    errors = [];
    copy = followProgram(path, (error) => errors.push(error));
  });
  afterEach(() => rmSync(join(path, ".."), { recursive: true }));

  it("keeps one copy that can't be changed, until the program is updated", () => {
    copyFileSync("/bin/true", path);
    const first = copy();
    expect([first === path, copy(), spawnSync(first).status]).to.deep.equal([false, first, 0]);
    expect(() => writeFileSync(first, "x", { flag: "r+" })).to.throw("EPERM");
    copyFileSync("/bin/false", `${path}.new`);
    renameSync(`${path}.new`, path);
    expect([spawnSync(copy()).status, spawnSync(first).status, errors]).to.deep.equal([1, 0, []]);
  });

  it("does not copy a script", () => {
    writeFileSync(path, "#!/bin/sh\n");
    expect([copy(), errors]).to.deep.equal([path, []]);
  });

  it("reports a missing program once, and copies it when it appears", () => {
    expect([copy(), copy(), errors.length]).to.deep.equal([path, path, 1]);
    copyFileSync("/bin/true", path);
    expect(copy()).not.to.equal(path);
  });
});
