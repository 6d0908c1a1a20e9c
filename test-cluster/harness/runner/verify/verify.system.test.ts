// Runs shell scripts as long tests, in a small repository.
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { verifyChanged } from "./verify.ts";

describe("make verify-changed", () => {
  let root = "";
  let printed = "";
  const write = (file, text) => {
    mkdirSync(dirname(join(root, file)), { recursive: true });
    writeFileSync(join(root, file), text);
  };
  const git = (...args) => execFileSync("git", ["-C", root, "-c", "user.name=t", "-c", "user.email=t@t", ...args]);
  /** Each test runs the script in its folder. */
  const test = (name) => {
    const command = ["sh", "-c", `printf ${name} >>build/ran; . ./${name}/script`];
    return { name, target: "", command, files: [], share: 1, minutes: 1 };
  };
  const table = {
    areas: ["a", "b"].map((name) => ({ paths: [`${name}/**`], tests: [name] })),
    tests: [test("a"), test("b")],
  };

  /** Returns the exit code, and the tests that have run. */
  const verify = async (more = {}) => {
    write("build/ran", "");
    printed = "";
    const print = (line) => (printed += `${line}\n`);
    const { signal } = new AbortController();
    const code = await verifyChanged({ root, table, since: "HEAD", isOnlyPlan: false, signal, print, ...more });
    return `${code} ${[...readFileSync(join(root, "build/ran"), "utf8")].sort().join("")}`;
  };

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), "tswarm-changed-"));
    git("init", "--quiet");
    write(".gitignore", "/build\n");
    for (const file of ["a/script", "b/script", "b/other"]) write(file, "true\n");
    git("add", ".");
    git("commit", "--quiet", "--message", "first");
  });
  afterEach(() => rmSync(root, { recursive: true }));

  it("runs a test again only when one of its files has changed", async () => {
    expect(await verify()).to.equal("0 ");
    write("a/new", "1");
    expect(await verify({ isOnlyPlan: true })).to.equal("0 ");
    expect(printed).to.match(/1 min {2}a +for a\/new\nLeft to run: 1, in about 1 min/);
    expect(await verify()).to.equal("0 a");
    rmSync(join(root, "b/other"));
    expect(await verify()).to.equal("0 b");
    git("add", "--all");
    git("commit", "--quiet", "--message", "second");
    expect(await verify({ since: "HEAD~" })).to.equal("0 ");
    renameSync(join(root, "a/new"), join(root, "b/new"));
    expect(await verify()).to.equal("0 ab");
  });

  it("goes on after a failure, says why, and repeats only that test", async () => {
    write("a/script", "echo FAILED the reason; exit 1");
    write("b/script", "echo FLAKY at first");
    expect(await verify()).to.equal("1 ab");
    expect(printed).to.match(/FAILED {2}a .*\n +FAILED the reason\n.*FLAKY at first.*1 passed, 1 failed\n$/s);
    expect(await verify()).to.equal("1 a");
  });

  it("continues after an interruption, for which the test can clean up", async () => {
    write("a/new", "1");
    write(
      "b/script",
      "[ -e build/cleaned ] && exit; trap 'touch build/cleaned; exit 0' TERM; touch build/up; sleep 300 & wait",
    );
    const interruption = new AbortController();
    const first = verify({ signal: interruption.signal });
    await eventually("b runs", 5_000, () => existsSync(join(root, "build/up")));
    interruption.abort();
    expect(await first).to.equal("130 ab");
    expect(await verify()).to.equal("0 b");
  });

  it("does not record a test whose files have changed while it ran", async () => {
    write("a/script", "echo more >>a/log");
    expect([await verify(), await verify()]).to.deep.equal(["1 a", "1 a"]);
    expect(printed).to.contain("its files have changed meanwhile");
  });

  it("refuses an unknown commit, a folder without a row, and a damaged record", async () => {
    const error = (more) => verify(more).catch(({ message }) => message);
    expect(await error({ since: "--output=x" })).to.match(/^invalid SINCE=--output=x/);
    write("build/verified.json", "{");
    expect(await error()).to.match(/^can't read build\/verified.json.*Remove it/);
    write("c/new.ts", "");
    expect(await error()).to.match(/^c\/new.ts is in no area/);
  });
});
