// Runs the commands of docs/guides/policy.md in a real cluster, and compares their output with what the page shows.
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, ROOT, startCluster } from "#test-cluster/e2e/fixture.ts";
import { runStep } from "#test-cluster/e2e/run-step.ts";
import { stepsOf } from "#test-cluster/e2e/tutorial-page.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

describe("the guide to network policy", () => {
  let cluster: TestCluster;
  let folder: string;

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), "tswarm-policy-guide-"));
    cluster = await startCluster("policyguide", 234, 2, 1);
  });
  after(async () => {
    rmSync(folder, { recursive: true, force: true });
    await cluster?.down();
  });

  it("leads from no policy to least privilege as the page shows", async () => {
    const steps = stepsOf(readFileSync(join(ROOT, "docs/guides/policy.md"), "utf8"));
    expect(steps.map(({ script }) => script).join("")).to.include("tsctl policy suggest");
    for (const step of steps) {
      // A node may learn of a change after tsctl has returned.
      if (step.script.startsWith("tsctl exec"))
        await eventually(step.script, 10_000, () => runStep(cluster, folder, step));
      else await runStep(cluster, folder, step);
    }
  }).timeout(300_000);
});
