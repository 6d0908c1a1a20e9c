// Compares the memory of a node with tswarm and Docker Swarm, without that of the containers' own processes. tswarm has an
// agent, a manager and a conmon for each container. Swarm has dockerd, containerd and a shim for each container.
// Measures three managers, idle and with containers. RSS counts shared pages in every process, PSS divides them among
// the processes, including those of the other two nodes.
// Usage, as root: node bench/memory.ts [--rounds 3] [--containers 50]
// --containers is the number on each node.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import type { NodeLayout } from "#test-cluster/netns/layout.ts";
import { cgroupProcesses, sleep } from "#test-cluster/netns/system.ts";
import { parseCount } from "./measure/arguments.ts";
import { MANAGERS, startCluster } from "./measure/engine-nodes.ts";
import { createOverlay, runService } from "./measure/engine-services.ts";
import { TSWARM } from "./measure/orchestrators.ts";
import { compareSystems, prepareSystems, type Turn } from "./measure/side-by-side.ts";

const SETTLE_MS = 5_000;

type Memory = { readonly rss: number; readonly pss: number };

const memoryOf = (pids: readonly number[]): Memory => {
  let rss = 0;
  let pss = 0;
  for (const pid of pids) {
    const text = readFileSync(`/proc/${pid}/smaps_rollup`, "utf8");
    const mib = (name: string) => Number(new RegExp(`^${name}: +(\\d+) kB`, "m").exec(text)![1]) / 1024;
    rss += mib("Rss");
    pss += mib("Pss");
  }
  return { rss, pss };
};

/** The processes of a host, except for its containers and the process that keeps its namespaces alive. */
const daemonsOf = (node: NodeLayout): number[] => {
  const holder = Number(readFileSync(join(node.dir, "holder.pid"), "utf8"));
  return cgroupProcesses(`${node.cgroup}/host`).filter((pid) => pid !== holder);
};

const measureMemory = async ({ system, hosts, record }: Turn, when: string): Promise<void> => {
  await sleep(SETTLE_MS);
  const recordMemory = (what: string, pids: readonly number[]): void => {
    const { rss, pss } = memoryOf(pids);
    record(`${when}: ${what}, RSS`, rss, "MiB");
    record(`${when}: ${what}, PSS`, pss, "MiB");
  };
  for (const node of hosts.layout.nodes) {
    recordMemory("all processes of a node", daemonsOf(node));
    if (system !== TSWARM) continue;
    recordMemory("agent", [hosts.agentPid(node.name)]);
    recordMemory("manager", [hosts.managerPid(node.name)]);
  }
};

const { values: flags } = parseArgs({
  options: { rounds: { type: "string", default: "3" }, containers: { type: "string", default: "50" } },
});
const rounds = parseCount("rounds", flags.rounds);
const containers = parseCount("containers", flags.containers);

await compareSystems(await prepareSystems(), { nodes: MANAGERS, rounds }, async (turn) => {
  const manager = await startCluster(turn.system, turn.hosts);
  await measureMemory(turn, "idle");
  await runService(manager, await createOverlay(manager, "bench"), MANAGERS * containers);
  await measureMemory(turn, `${containers} per node`);
});
