import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";

describe("bin/tsctl", () => {
  it("keeps Node.js from reading the files of --env-file", () => {
    const dir = mkdtempSync(join(tmpdir(), "env-"));
    try {
      const file = join(dir, "env");
      writeFileSync(file, "NODE_OPTIONS=--not-an-option\n");
      const args = ["-H", `unix:${dir}/nothing`, "service", "create", "--env-file", file, "image"];
      const { stderr } = spawnSync("bin/tsctl", args, { encoding: "utf8" });
      expect(stderr).to.match(/^tsctl: .*connect/);
    } finally {
      rmSync(dir, { recursive: true });
    }
  });
});
