import { spawn } from "node:child_process";
import fs, { mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { TaskStatus } from "#proto/gen/types.ts";
import { hasOpen, readExit } from "./conmon.ts";

describe("readExit", () => {
  it("returns the time in whole milliseconds, as a task's status needs it", () => {
    const bundle = mkdtempSync(join(tmpdir(), "bundle-"));
    try {
      const path = join(bundle, "exit");
      expect(readExit(path)).to.equal(undefined);
      writeFileSync(path, "137");
      utimesSync(path, 1_790_000_000.0004, 1_790_000_000.0004);
      const { code, at } = readExit(path)!;
      expect([code, at]).to.deep.equal([137, 1_790_000_000_000]);
      expect(TaskStatus.decode(TaskStatus.encode(TaskStatus.fromPartial({ at })).finish()).at).to.equal(at);
    } finally {
      rmSync(bundle, { recursive: true });
    }
  });
});

describe("hasOpen", () => {
  it("does not report a replaced log if the writer ends while its files are examined", () => {
    const writer = spawn("sleep", ["infinity"], { stdio: "ignore" });
    const { readdirSync } = fs;
    const listAndEnd = (folder: string): string[] => {
      const names = readdirSync(folder);
      writer.kill("SIGKILL");
      while (readdirSync(folder).length > 0);
      return names;
    };
    try {
      expect(hasOpen(writer.pid!, fs.statSync("/dev/zero"))).to.equal(false);
      Object.assign(fs, { readdirSync: listAndEnd });
      syncBuiltinESMExports();
      expect(hasOpen(writer.pid!, fs.statSync("/dev/null"))).to.equal(true);
      expect(writer.killed).to.equal(true);
    } finally {
      Object.assign(fs, { readdirSync });
      syncBuiltinESMExports();
      writer.kill("SIGKILL");
    }
  });
});
