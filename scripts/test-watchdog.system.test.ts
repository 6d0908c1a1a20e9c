import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";

/** Runs mocha with a file that has this content. */
const runTests = (source: string) => {
  const dir = mkdtempSync(join(tmpdir(), "tswarm-watchdog-"));
  try {
    const file = join(dir, "a.test.ts");
    writeFileSync(file, source);
    const args = ["node_modules/mocha/bin/mocha.js", file];
    return spawnSync(process.execPath, args, { cwd: join(import.meta.dirname, ".."), encoding: "utf8" });
  } finally {
    rmSync(dir, { recursive: true });
  }
};

describe("the watchdog of tests", () => {
  it("names a test that blocks the event loop after its timeout, and ends the run", () => {
    const { signal, stdout } = runTests(`
      it("spins", async () => { for (;;) await null; }).timeout(50);`);
    expect(stdout).to.match(/^FAILED at \S+ spins: blocked the event loop/m);
    expect(signal).to.equal("SIGKILL");
  });

  it("lets a test without a timeout block", () => {
    const { status } = runTests(`
      it("blocks", () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2000)).timeout(0);`);
    expect(status).to.equal(0);
  });

  it("watches even if the first test leaves the process unable to open files", () => {
    const forbid = import.meta.resolve("#node-agent/containers/runtime/testing/forbid-files.ts");
    const { signal, stdout } = runTests(`
      import { forbidFiles } from ${JSON.stringify(forbid)};
      it("spins", () => {
        forbidFiles();
        for (const end = Date.now() + 30_000; Date.now() < end; );
      }).timeout(50);`);
    expect(stdout).to.match(/^FAILED at \S+ spins: blocked the event loop/m);
    expect(signal).to.equal("SIGKILL");
  });
});
