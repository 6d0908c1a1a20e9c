import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { describeWithCrun, makeRootfs } from "./testing/with-crun.ts";

describeWithCrun("where files in memory must not be executed", import.meta.filename, () => {
  let dir = "";
  before(() => {
    dir = mkdtempSync("/tmp/tswarm-noexec-");
    makeRootfs(join(dir, "rootfs"));
    mkdirSync(join(dir, "state"));
  });
  after(() => rmSync(dir, { recursive: true }));

  it("containers and their health checks run", () => {
    const script = `
      import { existsSync, writeFileSync } from "node:fs";
      import { openRuntime } from "${import.meta.dirname}/crun-runtime.ts";
      import { idleContainer } from "${import.meta.dirname}/testing/idle-container.ts";
      // It belongs to the PID namespace. Kernels before 6.3 have no such setting.
      const setting = "/proc/sys/vm/memfd_noexec";
      if (existsSync(setting)) writeFileSync(setting, "2");
      const folders = { stateDir: "${dir}/state", execDir: "${dir}/exec", exitDir: "${dir}/exit" };
      const runtime = await openRuntime({ ...folders, cgroupParent: "tswarm-noexec-${process.pid}" });
      try {
        await runtime.create(idleContainer("box", "${dir}/rootfs", { args: ["sleep", "1000"], logPath: "${dir}/log" }));
        await runtime.start("box");
        const probe = runtime.probe("box", ["echo", "healthy"]);
        console.log(JSON.stringify(await probe.run(60_000).finally(probe.close)));
      } finally {
        await runtime.teardown();
      }`;
    const args = [
      "--pid",
      "--fork",
      "--mount-proc",
      "tini",
      "--",
      process.execPath,
      "--input-type=module",
      "-e",
      script,
    ];
    expect(JSON.parse(execFileSync("unshare", args))).to.deep.equal({ code: 0, output: "healthy\n" });
  });
});
