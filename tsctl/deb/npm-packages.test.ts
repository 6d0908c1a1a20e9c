import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { withDependencies } from "./npm-packages.ts";

describe("withDependencies", () => {
  const modules = join(mkdtempSync(join(tmpdir(), "npm-")), "node_modules");
  after(() => rmSync(join(modules, ".."), { recursive: true }));
  const add = (path: string, ...needed: string[]): string => {
    const folder = join(modules, path);
    mkdirSync(folder, { recursive: true });
    const dependencies = Object.fromEntries(needed.map((name) => [name, "*"]));
    writeFileSync(join(folder, "package.json"), JSON.stringify({ dependencies }));
    return folder;
  };

  it("finds packages beside the project, and keeps two versions of one apart", () => {
    const root = add("tswarm");
    const expected = {
      a: add("a", "lib", "b"),
      b: add("b", "lib", "a"),
      lib: add("lib"),
      "b/node_modules/lib": add("b/node_modules/lib"),
    };
    expect(Object.fromEntries(withDependencies(root, ["a"]))).to.deep.equal(expected);
    expect(() => withDependencies(root, ["absent"])).to.throw("the npm package absent is missing");
  });

  it("finds all that the library for certificates loads, also its peers", () => {
    const copy = mkdtempSync(join(modules, "../copy-"));
    for (const [place, folder] of withDependencies(join(import.meta.dirname, "../.."), [
      "@peculiar/x509",
      "reflect-metadata",
    ]))
      cpSync(folder, join(copy, "node_modules", place), { recursive: true });
    const script =
      'await import("reflect-metadata"); console.log(typeof (await import("@peculiar/x509")).X509Certificate)';
    expect(execFileSync(process.execPath, ["--eval", script], { cwd: copy, encoding: "utf8" })).to.equal("function\n");
  });
});
