// Compares the memory of a node with tswarm and Docker Swarm, without that of the containers' own processes. tswarm has an
// agent, a manager and a conmon for each container. Swarm has dockerd, containerd and a shim for each container.
// Measures three managers, idle and with containers. RSS counts shared pages in every process, PSS divides them among
// the processes, including those of the other two nodes. So it also measures a single node, as on a real host. The nodes have
// their own copy of Node.js, which no other process maps. Anonymous memory is the part that the kernel can't drop and read again.
// Usage, as root: node bench/memory.ts [--rounds 3] [--containers 50]
// --containers is the number on each node. With 0, only idle nodes are measured.
import { copyFileSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";
import { cgroupProcesses, sleep } from "#test-cluster/harness/namespaces/system.ts";
import { parseCount } from "./measure/arguments.ts";
import { BARE_PROCESSES } from "./measure/bare-node.ts";
import { MANAGERS, startCluster } from "./measure/engine-nodes.ts";
import { createOverlay, runService } from "./measure/engine-services.ts";
import { TSWARM } from "./measure/orchestrators.ts";
import { compareSystems, prepareSystems, type Turn } from "./measure/side-by-side.ts";

const SETTLE_MS = 5_000;

type Memory = { readonly rss: number; readonly pss: number; readonly anonymous: number };

const memoryOf = (pids: readonly number[]): Memory => {
  let rss = 0;
  let pss = 0;
  let anonymous = 0;
  for (const pid of pids) {
    const text = readFileSync(`/proc/${pid}/smaps_rollup`, "utf8");
    const mib = (name: string) => Number(new RegExp(`^${name}: +(\\d+) kB`, "m").exec(text)![1]) / 1024;
    rss += mib("Rss");
    pss += mib("Pss");
    anonymous += mib("Anonymous");
  }
  return { rss, pss, anonymous };
};

/** The processes of a host, except for its containers and the process that keeps its namespaces alive. */
const daemonsOf = (node: NodeLayout): number[] => {
  const holder = Number(readFileSync(join(node.dir, "holder.pid"), "utf8"));
  return cgroupProcesses(`${node.cgroup}/host`).filter((pid) => pid !== holder);
};

const recordMemory = ({ record }: Turn, what: string, pids: readonly number[]): void => {
  const { rss, pss, anonymous } = memoryOf(pids);
  record(`${what}, RSS`, rss, "MiB");
  record(`${what}, PSS`, pss, "MiB");
  record(`${what}, anonymous`, anonymous, "MiB");
};

const measureMemory = async (turn: Turn, when: string): Promise<void> => {
  const { system, hosts } = turn;
  await sleep(SETTLE_MS);
  for (const node of hosts.layout.nodes) {
    recordMemory(turn, `${when}: all processes of a node`, daemonsOf(node));
    if (system !== TSWARM) continue;
    recordMemory(turn, `${when}: agent`, [hosts.agentPid(node.name)]);
    recordMemory(turn, `${when}: manager`, [hosts.managerPid(node.name)]);
  }
};

/** Mounts a copy of Node.js over the original, in the mount namespace of each host. */
const useOwnNodeJs = ({ hosts }: Turn): void => {
  const copy = join(hosts.layout.dir, "nodejs");
  copyFileSync(process.execPath, copy);
  for (const { name } of hosts.layout.nodes) hosts.onHost(name, "mount", "--bind", copy, process.execPath);
};

/** Replaces the daemons of all hosts by as many processes and threads that do nothing. */
const measureFloor = async (turn: Turn, when: string): Promise<void> => {
  const { nodes } = turn.hosts.layout;
  for (const node of nodes) await turn.hosts.kill(node.name);
  const started = nodes.map((node) => BARE_PROCESSES.map((command) => startInNode(node, command, "bare.log")));
  await sleep(SETTLE_MS);
  for (const pids of started) recordMemory(turn, `${when}: bare Node.js`, pids);
};

const { values: flags } = parseArgs({
  options: { rounds: { type: "string", default: "3" }, containers: { type: "string", default: "50" } },
});
const rounds = parseCount("rounds", flags.rounds);
const containers = parseCount("containers", flags.containers, 0);

const measureCluster = async (turn: Turn, idle: string, perNode: number): Promise<void> => {
  if (turn.system === TSWARM) useOwnNodeJs(turn);
  const manager = await startCluster(turn.system, turn.hosts);
  await measureMemory(turn, idle);
  if (perNode > 0) {
    await runService(manager, await createOverlay(manager, "bench"), turn.hosts.layout.nodes.length * perNode);
    await measureMemory(turn, `${perNode} per node`);
  }
  if (turn.system === TSWARM) await measureFloor(turn, idle);
};

const systems = await prepareSystems();
await compareSystems(systems, { nodes: MANAGERS, rounds }, (turn) => measureCluster(turn, "idle", containers));
await compareSystems(systems, { nodes: 1, rounds }, (turn) => measureCluster(turn, "single idle node", 0));
