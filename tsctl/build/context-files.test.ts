import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { contextFolder } from "./context-files.ts";

const contextFiles = (dir, dockerfile, paths = []) =>
  contextFolder(dir, paths, dockerfile).entries.map(({ path }) => path);

describe("contextFiles", () => {
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync("/tmp/tswarm-context-");
    for (const path of [
      "Dockerfile",
      "#file",
      "kept",
      "ignored/sub/file",
      "ignored/sub/excepted",
      "spaces",
      "node_modules/a/b",
    ]) {
      mkdirSync(dirname(join(dir, path)), { recursive: true });
      writeFileSync(join(dir, path), "");
    }
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  it("has all files without .dockerignore", () =>
    expect(contextFiles(dir, join(dir, "Dockerfile"))).to.have.length(11));

  it("follows .dockerignore", () => {
    const rules = ["ignored", " spaces ", "!ignored/sub/excepted", "**/a", "", "#*"];
    writeFileSync(join(dir, ".dockerignore"), rules.join("\n"));
    expect(contextFiles(dir, join(dir, "Dockerfile")).sort()).to.deep.equal([
      ...["#file", ".dockerignore", "Dockerfile"],
      ...["ignored", "ignored/sub", "ignored/sub/excepted", "kept", "node_modules"],
    ]);
  });

  it("only lists what the builder asks for, unless a link is on the way", () => {
    const asked = (...paths) => contextFiles(dir, undefined, paths).sort();
    expect(asked("k*", "ignored/*/file")).to.deep.equal(["ignored", "ignored/sub", "ignored/sub/file", "kept"]);
    symlinkSync("node_modules", join(dir, "link"));
    expect(asked("link/a")).to.include("node_modules/a/b");
  });

  it("refuses a file that has grown since it was listed", () => {
    writeFileSync(join(dir, "kept"), "1");
    const { read } = contextFolder(dir, ["kept"]);
    writeFileSync(join(dir, "kept"), "23");
    expect(() => read([0]).next()).to.throw("it has changed during the build");
  });

  it("prefers the rules of the Dockerfile", () => {
    writeFileSync(join(dir, ".dockerignore"), "kept");
    writeFileSync(join(dir, "Dockerfile.dockerignore"), "*\n!spaces");
    expect(contextFiles(dir, join(dir, "Dockerfile"))).to.deep.equal(["spaces"]);
  });
});
