// The upgrade from a release before the previous one: tsctl refuses it, and names the way with all agents stopped.
import { deepStrictEqual, rejects } from "node:assert/strict";
import { mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { WORKING_TREE } from "#test-cluster/release/upgrade/builds.ts";
import { type Run, untilHealthy, type Way } from "#test-cluster/release/upgrade/checks.ts";
import { MANAGERS, NODES, WORKERS } from "#test-cluster/release/upgrade/workload.ts";

const expectRefusal = async ({ cluster, tsctl }: Run): Promise<void> => {
  const dir = join(cluster.hosts.layout.dir, "backups");
  mkdirSync(dir);
  const upgrade = tsctl(`cluster upgrade --backup-dir ${dir} --key-file ${dir}/key`);
  await rejects(upgrade, {
    code: 1,
    stderr: /node1 runs 0\..*Upgrade to 0\.4\.0 first.*stop the agents of all hosts/s,
  });
  deepStrictEqual(readdirSync(dir), []);
};

/** The steps of docs/guides/upgrade.md. */
export const allStopped: Way = async (context) => {
  const { cluster, tsctl, check, note } = context;
  await check("cluster upgrade is refused, with the ways to go", () => expectRefusal(context));
  note("stopping all agents");
  for (const node of [...MANAGERS, ...WORKERS]) await cluster.stop(node);
  note(`starting ${NODES.length} agents of ${WORKING_TREE.name}`);
  for (const node of [...WORKERS, ...MANAGERS]) await cluster.start(WORKING_TREE, node);
  await untilHealthy(tsctl);
};
