// Runs a step of a page of the docs in a cluster, and compares its output with what the page shows.
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { ROOT } from "#test-cluster/e2e/fixture.ts";
import { isAsShown, type Step } from "#test-cluster/e2e/tutorial-page.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

/** The test runs as root, and the machine may have no `sudo`. */
const PRELUDE = 'exec 2>&1; sudo() { "$@"; }';
const HANGS_AFTER_MS = 120_000;

export const runStep = async (cluster: TestCluster, folder: string, { script, shown = "" }: Step): Promise<true> => {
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
