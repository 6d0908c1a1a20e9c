// Runs the commands of docs/tutorial.md in a real cluster, and compares their output with what the page shows.
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "chai";
import { eventually, list, ROOT, startCluster } from "#test-cluster/e2e/fixture.ts";
import { isAsShown, type Step, stepsOf } from "#test-cluster/e2e/tutorial-page.ts";
import type { TestCluster } from "#test-cluster/netns/cluster.ts";

/** The test runs as root, and the machine may have no `sudo`. */
const PRELUDE = 'exec 2>&1; sudo() { "$@"; }';
const HANGS_AFTER_MS = 120_000;

describe("the tutorial", () => {
  let cluster: TestCluster;
  let folder: string;

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), "tswarm-tutorial-"));
    cluster = await startCluster("tutorial", 201, 2, 1);
  });
  after(async () => {
    rmSync(folder, { recursive: true, force: true });
    await cluster?.down();
  });

  const runAndCompare = async ({ script, shown = "" }: Step): Promise<true> => {
    const inThisCluster = script.replace(/\btswarm-(node\d)\b/g, (_, node) => cluster.node(node).netns);
    const { stdout } = await promisify(execFile)("bash", ["-e", "-c", `${PRELUDE}\n${inThisCluster}`], {
      cwd: folder,
      env: { PATH: `${join(ROOT, "bin")}:${process.env.PATH}`, TSWARM_HOST: `unix:${cluster.node("node1").socket}` },
      timeout: HANGS_AFTER_MS,
    }).catch((error) => {
      throw new Error(`${script}\nfailed (${error.signal ?? error.code}):\n${error.stdout}`);
    });
    if (!isAsShown(shown, stdout)) throw new Error(`${script}\nprinted:\n${stdout}\nbut the page shows:\n${shown}`);
    return true;
  };

  it("builds, deploys, publishes, updates, rolls back and removes an application as the page shows", async () => {
    const all = stepsOf(readFileSync(join(ROOT, "docs/tutorial.md"), "utf8"));
    // The hooks above take the place of the first and the last step.
    expect(all.at(0)?.script, "the first step").to.include("sudo make up");
    expect(all.at(-1)?.script, "the last step").to.include("sudo make down");
    const steps = all.slice(1, -1);
    const scripts = steps.map(({ script }) => script).join("");
    for (const command of ["tsctl build", "tsctl stack deploy", "curl", "tsctl service rollback", "tsctl stack rm"])
      expect(scripts, "the commands of the page").to.include(command);

    for (const step of steps) {
      // A node may learn of a change after tsctl has returned. Requests change nothing, so they can be repeated.
      const isRequest = /^sudo ip netns exec \S+ curl .*\n$/.test(step.script);
      if (isRequest) await eventually(step.script, 5000, () => runAndCompare(step));
      else await runAndCompare(step);
    }
    expect(list(cluster, "node1", "service", "ls")).to.deep.equal([]);
  });
});
