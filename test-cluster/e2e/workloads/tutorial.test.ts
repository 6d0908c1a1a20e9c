// Runs the commands of docs/tutorial.md in a real cluster, and compares their output with what the page shows.
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, list, ROOT, startCluster } from "#test-cluster/e2e/fixture.ts";
import { runStep } from "#test-cluster/e2e/run-step.ts";
import { stepsOf } from "#test-cluster/e2e/tutorial-page.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

describe("the tutorial", () => {
  let cluster: TestCluster;
  let folder: string;

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), "tswarm-tutorial-"));
    cluster = await startCluster("tutorial", 201, 2, 1, [], { hasDefaults: true });
  });
  after(async () => {
    rmSync(folder, { recursive: true, force: true });
    await cluster?.down();
  });

  it("builds, deploys, publishes, updates, rolls back and removes an application as the page shows", async () => {
    const page = readFileSync(join(ROOT, "docs/tutorial.md"), "utf8");
    const [, curl] = /alias curl="(.*)"/.exec(page)!;
    const steps = stepsOf(page.replace(/^curl\b/gm, curl));
    const scripts = steps.map(({ script }) => script).join("");
    for (const command of [
      "tsctl build",
      "tsctl stack deploy",
      "curl",
      "tsctl service rollback",
      "https://",
      "tsctl stack rm",
    ])
      expect(scripts, "the commands of the page").to.include(command);

    for (const step of steps) {
      // A node may learn of a change after tsctl has returned. Requests change nothing, so they can be repeated.
      const isRequest = /^sudo ip netns exec \S+ curl .*\n$/.test(step.script);
      if (isRequest) await eventually(step.script, 5000, () => runStep(cluster, folder, step));
      else await runStep(cluster, folder, step);
    }
    expect(list(cluster, "node1", "service", "ls")).to.deep.equal([]);
  });
});
