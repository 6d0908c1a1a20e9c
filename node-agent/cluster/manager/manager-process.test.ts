import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { jsonLogger, realClock } from "#base/node/system.ts";
import { startManagerProcess } from "#node-agent/cluster/manager/manager-process.ts";

describe("a manager that is started before the node has its files", function () {
  this.timeout(60_000);

  it("can be stopped and continued, and ends without an error or a file if the agent gives up", async () => {
    const dir = mkdtempSync(join(tmpdir(), "tswarm-early-"));
    try {
      const paths = ["data-dir", "identity-dir", "agent-socket", "socket"].map(
        (flag) => `--${flag}=${join(dir, flag)}`,
      );
      const args = [...paths, "--listen=127.0.0.1:0", "--advertise=127.0.0.1:0", "--early"];
      const lock = { unlockKey: () => "", keep: () => false, removed() {}, silent() {} };
      // On a busy machine, loading the sources takes longer than `stop` waits.
      const patient = { ...realClock, after: () => () => {} };
      const manager = startManagerProcess(
        args,
        patient,
        jsonLogger(() => {}, "error"),
        lock,
      );
      expect(manager.isStopped()).to.equal(false);
      process.kill(manager.pid(), "SIGSTOP");
      while (!manager.isStopped()) await sleep(5);
      process.kill(manager.pid(), "SIGCONT");
      await manager.stop();
      expect(await manager.ended.catch((error: Error) => error.message)).to.contain("ended with code 0");
      expect(readdirSync(dir)).to.deep.equal([]);
    } finally {
      rmSync(dir, { recursive: true });
    }
  });
});
