import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { lockFolder } from "#base/linux/files.ts";
import { detectCgroups } from "#node-agent/containers/runtime/cgroup.ts";

const MAIN = join(import.meta.dirname, "main.ts");

describe("the agent", () => {
  it("leaves no control group and no mount with --remove-containers", () => {
    // The usual run folder is in memory too.
    const dir = mkdtempSync("/dev/shm/tswarm-agent-");
    const layout = detectCgroups();
    const parent = `tswarm-agent-${process.pid}`;
    const group = join(layout.root, layout.version === 1 ? "memory" : "", parent);
    mkdirSync(group);
    try {
      const flags = [`--data-dir=${dir}/data`, `--run-dir=${dir}/run`, `--cgroup-parent=${parent}`];
      execFileSync("unshare", ["--net", process.execPath, MAIN, ...flags, "--remove-containers"]);
      expect(existsSync(group)).to.equal(false);
    } finally {
      rmSync(dir, { recursive: true, force: true });
    }
  });

  it("refuses a data folder of a later format, and leaves it untouched", () => {
    const dir = mkdtempSync(join(tmpdir(), "tswarm-agent-"));
    try {
      mkdirSync(`${dir}/data`);
      writeFileSync(`${dir}/data/format`, "99\n");
      const flags = [`--data-dir=${dir}/data`, `--run-dir=${dir}/run`, "--remove-containers"];
      const { status, stderr } = spawnSync("unshare", ["--net", process.execPath, MAIN, ...flags], {
        encoding: "utf8",
      });
      expect(stderr).to.include(`tswarm-agent: ${dir}/data: it has format 99`);
      expect([status, readdirSync(`${dir}/data`)]).to.deep.equal([1, ["format"]]);
    } finally {
      rmSync(dir, { recursive: true, force: true });
    }
  });

  it("does not start if another one uses its data folder or its run folder", () => {
    const dir = mkdtempSync(join(tmpdir(), "tswarm-agent-"));
    try {
      for (const [flag, other] of [
        ["--data-dir", "--run-dir"],
        ["--run-dir", "--data-dir"],
      ] as const) {
        const folder = join(dir, flag);
        mkdirSync(folder);
        lockFolder(folder);
        const flags = [`${flag}=${folder}`, `${other}=${join(dir, "own")}`, "--remove-containers"];
        const { stderr } = spawnSync("unshare", ["--net", process.execPath, MAIN, ...flags], { encoding: "utf8" });
        expect(stderr).to.equal(
          `tswarm-agent: ${flag}: another agent is running with ${folder}. Stop it, or use another folder.\n`,
        );
      }
    } finally {
      rmSync(dir, { recursive: true, force: true });
    }
  });
});
