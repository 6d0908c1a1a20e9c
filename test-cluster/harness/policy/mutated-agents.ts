// Runs the agents of a cluster from a copy of the sources with a planted mistake.
import { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually, ROOT, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { isAlive, run } from "#test-cluster/harness/namespaces/system.ts";
import { applyEdit, type Edit, staleEdits } from "#test-cluster/simulators/kit/mutation.ts";

const LINKED = ["node_modules", "build", ".git", "docs", "test-cluster"];

/** The edited file is newer than the bundle, so bin/tswarm-agent runs the sources. */
const copyWith = (root: string, edit: Edit): void => {
  const changed = applyEdit(readFileSync(join(ROOT, edit.file), "utf8"), edit);
  if (changed === undefined) throw new Error(staleEdits([edit])[0]);
  rmSync(root, { recursive: true, force: true });
  mkdirSync(root);
  for (const name of readdirSync(ROOT))
    if (LINKED.includes(name)) symlinkSync(join(ROOT, name), join(root, name));
    else run("cp", ["-a", join(ROOT, name), root]);
  writeFileSync(join(root, edit.file), changed);
};

export const restartMutated = async (cluster: TestCluster, edit: Edit): Promise<void> => {
  const names = cluster.layout.nodes.map((node) => node.name);
  const pids = [...names.map(cluster.managerPid), ...names.map(cluster.agentPid)].filter((pid) => pid !== 0);
  for (const pid of pids) process.kill(pid, "SIGKILL");
  await eventually("the agents have ended", 10_000, () => !pids.some(isAlive));
  const root = join(cluster.layout.dir, "mutant");
  copyWith(root, edit);
  await Promise.all(names.map((name) => cluster.startAgentOf(root, name)));
  await eventually("all nodes answer", 90_000, () => tsctl(cluster.node("node1"), "net", "doctor"));
};
