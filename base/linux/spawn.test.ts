import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";

const SCRIPT = `import { findProgram, PROGRAM_ENV, spawn } from "${import.meta.resolve("./spawn.ts")}";
const codeOf = (...argv) => spawn(argv, [], PROGRAM_ENV).exit;
const timer = setInterval(() => {}, 1000);
console.log(JSON.stringify([findProgram("true"), await codeOf("true"), await codeOf("env", "true")]));
clearInterval(timer);`;

describe("a program", () => {
  let dir: string;
  const withPath = (PATH: string) =>
    JSON.parse(execFileSync(process.execPath, ["-e", SCRIPT], { cwd: dir, env: { PATH }, encoding: "utf8" }));

  before(() => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-path-"));
    writeFileSync(join(dir, "true"), "#!/bin/sh\nexit 7\n", { mode: 0o755 });
  });
  after(() => rmSync(dir, { recursive: true }));

  it("is found and started from PATH, or else from the usual folders", () =>
    expect(withPath(dir)).to.deep.equal([join(dir, "true"), 7, 7]));

  it("is neither a folder nor a file that is not executable", () => {
    mkdirSync(join(dir, "a/true"), { recursive: true });
    mkdirSync(join(dir, "b"));
    writeFileSync(join(dir, "b/true"), "");
    expect(withPath(`${dir}/a:${dir}/b:${dir}/true`)).to.deep.equal(["/usr/bin/true", 0, 0]);
  });

  it("does not come from a relative folder", () => expect(withPath(".:")).to.deep.equal(["/usr/bin/true", 0, 0]));
});
