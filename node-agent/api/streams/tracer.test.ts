import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { scratchNetns } from "#net/kernel/testing/scratch-netns.ts";

describe("the tracer of an agent", function () {
  this.timeout(60_000);

  it("refuses a ninth trace, and removes the tables of an agent that was killed", () => {
    const host = scratchNetns();
    const runDir = mkdtempSync(join(tmpdir(), "tracer-"));
    const agent = (script: string) => [
      ...["netns", "exec", host.name, process.execPath, "--input-type=module", "-e"],
      `import { createQueue } from "#base/queue.ts";
       import { createTracer } from "#node-agent/api/streams/tracer.ts";
       const view = () => ({ tasks: new Map(), networks: new Map() });
       const tracer = createTracer({ runDir: "${runDir}", view, logger: console });
       ${script}`,
    ];
    try {
      const killed = agent(`
        const out = createQueue();
        const request = { start: { taskIds: [], nodeIds: [], flows: 1 }, firstPort: 62000 };
        for (let i = 0; i < 9; i++) tracer.serve(request, out, createQueue()).catch(({ code }) => console.log(code));
        for await (const ready of out) process.kill(process.pid, "SIGKILL");`);
      expect(spawnSync("ip", killed, { encoding: "utf8" }).stdout).to.equal("exhausted\n");
      expect(host.exec("nft", "list tables")).to.include("tswarm-trace");
      host.exec("nft", "add table inet tswarm-outside-7; add table inet other");
      execFileSync("ip", agent(""));
      expect(host.exec("nft", "list tables")).to.equal("table inet other\n");
      expect(readdirSync(join(runDir, "traces"))).to.deep.equal([]);
    } finally {
      host.remove();
      rmSync(runDir, { recursive: true });
    }
  });
});
