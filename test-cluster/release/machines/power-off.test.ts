// Power failures in the middle of writes. The disk of a virtual machine has a write cache, so everything is lost that
// the guest has not flushed.
import { spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { expect } from "chai";
import {
  createCluster,
  findCluster,
  ROOT,
  scaleTimeout,
  type TestCluster,
} from "#test-cluster/harness/namespaces/cluster.ts";

const NAME = "tswpower";
const ROUNDS = 4;

describe("power failures", function () {
  this.timeout(scaleTimeout(120_000));
  let cluster: TestCluster;

  before(async () => {
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: 81, nodes: 1 });
  });
  after(() => cluster?.down());

  it("loses what was not flushed, and nothing else", async () => {
    const { dir } = cluster.node("node1");
    cluster.onHost("node1", "sh", "-c", `cd ${dir} && echo 1 >flushed && sync && echo 2 >unflushed`);
    await cluster.kill("node1");
    await cluster.boot("node1");
    expect(cluster.onHost("node1", "sh", "-c", `cd ${dir} && cat flushed && ls`))
      .to.match(/^1\n/)
      .and.not.contain("unflushed");
  });

  it("never lose synced entries of the managers' log", async () => {
    const script = join(ROOT, "test-cluster/release/machines/write-log.ts");
    let safe = 0;
    for (let round = 1; round <= ROUNDS; round++) {
      const words = [process.execPath, script, join(cluster.node("node1").dir, "log"), String(round)];
      const [program, ...args] = cluster.command("node1", ...(words as [string, ...string[]]));
      const writer = spawn(program!, args, { stdio: ["ignore", "pipe", "inherit"] });
      const target = safe + 60 * round;
      let opened = -1;
      for await (const line of createInterface(writer.stdout)) {
        const [what, index] = line.split(" ");
        if (what === "opened") {
          opened = Number(index);
          expect(opened).to.be.at.least(safe);
        }
        safe = Number(index);
        if (safe > target) break;
      }
      expect(opened, "the log was opened").to.be.at.least(0);
      expect(safe).to.be.greaterThan(target);
      await cluster.kill("node1");
      await cluster.boot("node1");
    }
  });
});
