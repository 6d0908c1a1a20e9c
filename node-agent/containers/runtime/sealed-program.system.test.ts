import { execFileSync } from "node:child_process";
import { expect } from "chai";

it("gives a program that runs, also where files in memory must not be executed", () => {
  const script = `
    import { existsSync, writeFileSync } from "node:fs";
    import { spawnSync } from "node:child_process";
    import { followProgram } from "${import.meta.dirname}/sealed-program.ts";
    // It belongs to the PID namespace. Kernels before 6.3 have no such setting.
    const setting = "/proc/sys/vm/memfd_noexec";
    if (existsSync(setting)) writeFileSync(setting, "2");
    console.log(spawnSync(followProgram("/bin/true", () => {})()).status);`;
  const args = ["--pid", "--fork", "--mount-proc", process.execPath, "--input-type=module", "--eval", script];
  expect(execFileSync("unshare", args, { encoding: "utf8" })).to.equal("0\n");
});
