import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { contextFiles } from "./context-files.ts";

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

  it("prefers the rules of the Dockerfile", () => {
    writeFileSync(join(dir, ".dockerignore"), "kept");
    writeFileSync(join(dir, "Dockerfile.dockerignore"), "*\n!spaces");
    expect(contextFiles(dir, join(dir, "Dockerfile"))).to.deep.equal(["spaces"]);
  });
});
