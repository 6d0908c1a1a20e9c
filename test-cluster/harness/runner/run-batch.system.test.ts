import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { expect } from "chai";
import { findCluster, ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { runBatch } from "./run-batch.ts";

const PASSES = `it("passes", () => {});`;
const FAILS = `it("fails", () => { throw new Error("wrong sum"); });`;
const FAILS_ONCE = `
  import { existsSync, writeFileSync } from "node:fs";
  it("passes too", () => {});
  it("fails once", () => {
    if (existsSync(import.meta.filename + ".ran")) return;
    writeFileSync(import.meta.filename + ".ran", "");
    throw new Error("first error");
  });`;

describe("a batch of test files", () => {
  let dir: string;
  let logs: string;
  beforeEach(() => {
    mkdirSync(join(ROOT, "build"), { recursive: true });
    dir = mkdtempSync(join(ROOT, "build/batch-"));
    logs = join(dir, "logs");
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  /** @param retried how many of the first files get a second try */
  const run = (sources, retried = sources.length) => {
    const files = sources.map((source, i) => {
      writeFileSync(join(dir, `${i}.test.ts`), source);
      return relative(ROOT, join(dir, `${i}.test.ts`));
    });
    return runBatch({ files, logs, signal: new AbortController().signal }, files.slice(0, retried));
  };

  it("leaves no logs if it passes", async () => {
    expect(await run([PASSES, PASSES])).to.deep.equal({ passed: 2, failed: 0, reports: [] });
    expect(existsSync(logs)).to.equal(false);
  });

  it("is flaky if a file passes in its second run, and counts each test once", async () => {
    const { reports, ...counts } = await run([PASSES, FAILS_ONCE, FAILS_ONCE]);
    expect(counts).to.deep.equal({ passed: 5, failed: 0 });
    for (const i of [1, 2])
      expect(reports[i - 1]).to.match(new RegExp(`^FLAKY \\S+${i}.test.ts: fails once: Error: first error`));
    expect(readFileSync(join(logs, "output.log"), "utf8")).to.contain("first error");
  });

  it("fails if a file fails twice, or once without being on the list", async () => {
    const { reports, ...counts } = await run([PASSES, FAILS]);
    expect(counts).to.deep.equal({ passed: 1, failed: 1 });
    expect(reports.join()).to.match(/^FAILED .*wrong sum/);
    expect(await run([FAILS_ONCE, FAILS_ONCE], 1)).to.include({ passed: 2, failed: 2 });
  });

  it("fails if one file always breaks the next", async () => {
    const victim = `it("needs a clean state", () => { if (globalThis.isDirty) throw new Error("dirty"); });`;
    expect(await run([`it("soils", () => { globalThis.isDirty = true; });`, victim])).to.include({ failed: 1 });
  });

  const withoutResult = {
    "a file has no test": "",
    "a file does not load": `import "./missing.ts";`,
    "a test is skipped": `it("skips", function () { this.skip(); });`,
    "a test ends the process": `it("exits", () => process.reallyExit(0));`,
  };
  for (const [title, source] of Object.entries(withoutResult))
    it(`fails if ${title}`, async () => expect(await run([PASSES, source], 0)).to.include({ failed: 1 }));

  it("removes the cluster of a process that was killed, and keeps the logs of its nodes", async () => {
    const source = `
      import { writeFileSync } from "node:fs";
      import { createCluster } from "#test-cluster/harness/namespaces/cluster.ts";
      it("is killed", async () => {
        const cluster = await createCluster({ name: "tswbatch", number: 90, nodes: 1 });
        writeFileSync(cluster.node("node1").dir + "/agent.log", "last words");
        process.kill(process.pid, "SIGKILL");
      });`;
    expect((await run([source], 0)).reports.join()).to.contain("mocha ended with SIGKILL");
    expect(findCluster("tswbatch")).to.equal(undefined);
    expect(readFileSync(join(logs, "tswbatch/node1.log"), "utf8")).to.equal("last words");
  });

  it("removes the namespaces of a process that was killed", async () => {
    const source = `
      import { netnsPathOf } from "#net/exec/kernel.ts";
      import { scratchHost } from "#net/exec/testing/scratch-host.ts";
      import { createNetns } from "#net/kernel/netns.ts";
      it("is killed", () => {
        const { runDir, hostNetns } = scratchHost().place;
        createNetns(netnsPathOf(runDir, "c-t1"));
        console.log("left:", runDir, hostNetns);
        process.kill(process.pid, "SIGKILL");
      });`;
    const [, ...paths] = /left: (\S+) (\S+)/.exec((await run([source], 0)).reports.join());
    expect(paths.filter(existsSync)).to.deep.equal([]);
  });
});
