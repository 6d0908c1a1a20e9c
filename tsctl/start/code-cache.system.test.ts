import { spawnSync } from "node:child_process";
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { buildSync } from "esbuild";
import { BEFORE_FLAGS_CHANGE, cacheableScript } from "./code-cache.ts";

const NOBODY = 65_534;

describe("the code cache of tsctl", () => {
  let dir: string;
  const bundle = (code: string): void => writeFileSync(join(dir, "tsctl-main.cjs"), cacheableScript(code, code));
  const run = (command: string, env: NodeJS.ProcessEnv = {}, flags: string[] = []): string => {
    const args = [...flags, join(dir, "tsctl.cjs"), command];
    const { stdout, stderr } = spawnSync(process.execPath, args, { env: { TMPDIR: dir, ...env }, encoding: "utf8" });
    return (stdout + stderr).trim();
  };
  /** It stays the same if V8 has accepted the file. */
  const inode = (path = ".cache/ps"): number => statSync(join(dir, path)).ino;

  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "tsctl-cache-"));
    chmodSync(dir, 0o1777);
    buildSync({
      entryPoints: [join(import.meta.dirname, "main.ts")],
      outfile: join(dir, "tsctl.cjs"),
      bundle: true,
      platform: "node",
      define: { FREQUENT_COMMANDS: "[]" },
      // Other users may have no access to this Node.js.
      banner: { js: "if (process.env.AS) process.setuid(Number(process.env.AS));" },
    });
    bundle("console.log(process.env.WORD ?? 1)");
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  it("is reused, and keeps nothing of the environment", () => {
    expect(run("ps", { WORD: "one" })).to.equal("one");
    const written = inode();
    expect(run("ps", { WORD: "two" })).to.equal("two");
    expect(inode()).to.equal(written);
  });

  it("is replaced for other code of the same length, for other flags, and when it is cut off", () => {
    run("ps");
    bundle("console.log(process.env.WORD ?? 2)");
    expect(run("ps")).to.equal("2");
    truncateSync(join(dir, ".cache/ps"), 100);
    expect(run("ps")).to.equal("2");
    const written = inode();
    expect(run("ps", {}, ["--no-opt"])).to.equal("2");
    expect(inode()).not.to.equal(written);
  });

  it("is replaced when it is damaged", () => {
    run("ps");
    const written = inode();
    for (const name of ["ps", "top.level"]) {
      const path = join(dir, ".cache", name);
      writeFileSync(path, readFileSync(path).fill(0xff, 40, 200));
    }
    expect(run("ps")).to.equal("1");
    expect(inode()).not.to.equal(written);
  });

  it("is saved before a command changes the flags", () => {
    bundle(`process.emit("${BEFORE_FLAGS_CHANGE}"); require("node:v8").setFlagsFromString("--no-opt")`);
    run("ps");
    const written = inode();
    run("ps");
    expect(inode()).to.equal(written);
  });

  it("is not saved for a command that fails", () => {
    bundle("process.exit(2)");
    run("typo");
    expect(readdirSync(join(dir, ".cache"))).to.deep.equal(["top.level"]);
  });

  it("serves other users, who save what is missing in their own folder", () => {
    run("ps");
    for (const command of ["ps", "info"]) expect(run(command, { AS: `${NOBODY}` })).to.equal("1");
    expect(readdirSync(join(dir, `tsctl-${NOBODY}/.cache`))).to.deep.equal(["info"]);
  });

  it("is not kept in a folder that somebody else has made", () => {
    const folder = join(dir, `tsctl-${NOBODY}`);
    mkdirSync(folder);
    chmodSync(folder, 0o777);
    expect(run("ps", { AS: `${NOBODY}` })).to.equal("1");
    expect(readdirSync(folder)).to.deep.equal([]);
  });
});
