// Injects random faults into a cluster of real processes (`make nemesis`, `make nemesis-agents`). Needs root.
//
//   node test-cluster/faults/nemesis/main.ts [--agents] [--minutes 10] [--nodes 3] [--seed N]
//
// All nodes are managers. With --agents there is one manager, and the faults hit the agents of the workers.
// DATASTORE=etcd in the environment keeps the state in etcd.
import { copyFileSync, mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { agentNemesisCluster, EVIDENCE, runAgentNemesis } from "#test-cluster/faults/nemesis/agents.ts";
import { nemesisCluster, runNemesis } from "#test-cluster/faults/nemesis/nemesis.ts";
import { findCluster, keepLogs, ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { datastoreFromEnvironment } from "#test-cluster/harness/namespaces/datastore.ts";

const NAME = "tswnem";
const NUMBER = 73;

const { values } = parseArgs({
  options: {
    agents: { type: "boolean", default: false },
    minutes: { type: "string", default: "10" },
    nodes: { type: "string", default: "3" },
    seed: { type: "string", default: String(Date.now() % 1_000_000) },
  },
});
const print = (line: string): void => void process.stdout.write(`${line}\n`);
const [seed, nodes] = [Number(values.seed), Number(values.nodes)];
try {
  print(`seed ${seed}, ${nodes} nodes, ${values.minutes} minutes, datastore ${datastoreFromEnvironment()}`);
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n`);
  process.exit(1);
}

await findCluster(NAME)?.down();
const cluster = await (values.agents ? agentNemesisCluster : nemesisCluster)(NAME, NUMBER, nodes);
const stop = (): void => void cluster.down().finally(() => process.exit(1));
process.once("SIGINT", stop).once("SIGTERM", stop);
let failed = false;
try {
  const { problems } = await (values.agents ? runAgentNemesis : runNemesis)(cluster, {
    seed,
    seconds: Number(values.minutes) * 60,
    print,
  });
  failed = problems.length > 0;
  for (const problem of problems) print(`PROBLEM: ${problem}`);
  if (failed) {
    const kept = join(ROOT, `build/nemesis-${seed}`);
    rmSync(kept, { recursive: true, force: true });
    mkdirSync(kept, { recursive: true });
    keepLogs(cluster.layout, kept);
    if (values.agents) copyFileSync(join(cluster.layout.dir, EVIDENCE), join(kept, EVIDENCE));
    print(`saved the logs in ${kept}`);
  } else print("no problems found");
} finally {
  await cluster.down();
}
process.exit(failed ? 1 : 0);
