import { spawnSync } from "node:child_process";
import { closeSync, constants, fstatSync, mkdtempSync, openSync, readdirSync, rmdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { closeFd, openPairs, pipe } from "./descriptors.ts";
import { lockFolder, openInRoot } from "./files.ts";
import { makeNode } from "./special-files.ts";

describe("lockFolder", () => {
  it("locks a folder only once", () => {
    const folder = mkdtempSync(join(tmpdir(), "lock-"));
    try {
      expect(lockFolder(folder)).to.equal(true);
      expect(lockFolder(folder)).to.equal(false);
    } finally {
      rmdirSync(folder);
    }
  });
});

describe("openPairs", () => {
  it("leaves nothing open if there are too few descriptors", () => {
    const open = (): number => readdirSync("/proc/self/fd").length;
    const before = open();
    const fail = (): never => {
      throw new Error("EMFILE");
    };
    expect(() => openPairs(pipe, pipe, fail)).to.throw("EMFILE");
    expect(open()).to.equal(before);
  });
});

describe("openInRoot", () => {
  it("does not open devices, which images can have in place of any file", () => {
    const folder = mkdtempSync(join(tmpdir(), "root-"));
    const root = openSync(folder, "r");
    try {
      // Opening a device without a driver would fail.
      makeNode(join(folder, "passwd"), constants.S_IFCHR | 0o600, 250, 7);
      const file = openInRoot(root, "/passwd");
      expect(fstatSync(file).isCharacterDevice()).to.equal(true);
      closeFd(file);
    } finally {
      closeSync(root);
      rmSync(folder, { recursive: true });
    }
  });
});

describe("forbidCoreDumps", () => {
  it("keeps the kernel from writing one, but not of programs that the process starts", () => {
    const folder = mkdtempSync(join(tmpdir(), "core-"));
    /** The message of the shell tells whether there was a core dump. The filter keeps that small. */
    const lastWords = (script: string): string => {
      const shell = 'ulimit -c unlimited; echo 0 > /proc/self/coredump_filter; "$0" -e "$1"; exit 0';
      return spawnSync("sh", ["-c", shell, process.execPath, script], { cwd: folder, encoding: "utf8" }).stderr;
    };
    const forbid = `require(${JSON.stringify(join(import.meta.dirname, "dumpable.ts"))}).forbidCoreDumps();`;
    const abortChild = `require("child_process").execSync("sh -c 'kill -ABRT $$'; exit 0");`;
    try {
      expect(lastWords("process.abort()")).to.contain("core dumped");
      expect(lastWords(`${forbid} process.abort()`))
        .to.contain("Aborted")
        .and.not.contain("core dumped");
      expect(lastWords(`${forbid} ${abortChild}`)).to.contain("core dumped");
    } finally {
      rmSync(folder, { recursive: true });
    }
  });
});
