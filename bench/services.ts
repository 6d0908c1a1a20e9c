// Compares how long tswarm and Docker Swarm take to create, scale and remove services, and their CPU time per replica.
// The cluster has three nodes, which are all managers. The containers run busybox `sleep` on one overlay network.
// tswarm is also compared with `crun run` alone, for services and for stacks.
// Usage, as root: node bench/services.ts [--rounds 3] [--replicas 1,10,50,100,300] [--scale 50] [--stack 300]
// --scale is the size to which a service grows from a fifth of it, --stack the number of tasks in a stack. 0 skips them.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { parseCount } from "./measure/arguments.ts";
import { cpuSeconds } from "./measure/cluster.ts";
import { type NextStarts, watchContainerStarts } from "./measure/container-starts.ts";
import { startWithCrun } from "./measure/crun.ts";
import type { EngineClient } from "./measure/engine-client.ts";
import { MANAGERS, startCluster } from "./measure/engine-nodes.ts";
import { createOverlay, runService, scaleService, untilRemoved, untilRunning } from "./measure/engine-services.ts";
import { TSWARM } from "./measure/orchestrators.ts";
import { compareSystems, prepareSystems, type Turn } from "./measure/side-by-side.ts";
import { idleStack } from "./measure/tasks.ts";
import { secondsFor, secondsSince } from "./measure/timing.ts";

const STACK_SERVICES = [1, 10];

type Bench = Turn & { readonly manager: EngineClient; readonly network: string; readonly nextStarts: NextStarts };

const removeService = async ({ hosts, manager }: Bench, id: string): Promise<void> => {
  await manager.delete(`/services/${id}`);
  await untilRemoved(hosts, 0);
};

const measureService = async (bench: Bench, replicas: number): Promise<void> => {
  const { system, hosts, record, manager, network, nextStarts } = bench;
  const cpuBefore = cpuSeconds(hosts);
  const start = performance.now();
  const id = await runService(manager, network, replicas, nextStarts(replicas));
  const seconds = secondsSince(start);
  const cpu = cpuSeconds(hosts) - cpuBefore;
  const size = `service of ${replicas}`;
  record(`${size}: create → all running`, seconds, "s");
  record(`${size}: CPU time of all nodes per replica`, (1000 * cpu) / replicas, "ms");
  record(`${size}: remove → tasks and containers removed`, await secondsFor(() => removeService(bench, id)), "s");
  if (system !== TSWARM) return;
  const floor = await startWithCrun(replicas);
  record(`${size}: time to create, as a multiple of that of \`crun run\``, seconds / floor.s, "×");
  // Other processes on the machine influence this one less.
  record(`${size}: CPU time, as a multiple of that of \`crun run\``, cpu / floor.cpu, "×");
};

const measureScaling = async (bench: Bench, large: number): Promise<void> => {
  const { hosts, record, manager, network, nextStarts } = bench;
  const small = Math.floor(large / 5) || 1;
  const id = await runService(manager, network, small, nextStarts(small));
  const growing = await secondsFor(() => scaleService(manager, id, large, nextStarts(large - small)));
  record(`scale ${small} → ${large}: all running`, growing, "s");
  const start = performance.now();
  await scaleService(manager, id, small);
  record(`scale ${large} → ${small}: tasks stopped`, secondsSince(start), "s");
  await untilRemoved(hosts, small);
  record(`scale ${large} → ${small}: tasks and containers removed`, secondsSince(start), "s");
  await removeService(bench, id);
};

const measureStack = async (bench: Bench, services: number, tasks: number): Promise<void> => {
  const { hosts, record, manager, nextStarts } = bench;
  const node = hosts.layout.nodes[0]!;
  const replicas = Math.floor(tasks / services);
  const file = join(node.dir, "stack.json");
  writeFileSync(file, JSON.stringify(idleStack(services, replicas)));
  const floor = await startWithCrun(services * replicas);
  const start = performance.now();
  const started = nextStarts(services * replicas);
  tsctl(node, "stack", "deploy", "--detach", "-c", file, "bench");
  await started;
  await untilRunning(manager, services * replicas);
  const seconds = secondsSince(start);
  const size = `stack of ${services} × ${replicas}`;
  record(`${size}: tsctl stack deploy → all running`, seconds, "s");
  record(`${size}: time, as a multiple of that of \`crun run\``, seconds / floor.s, "×");
  tsctl(node, "stack", "rm", "bench");
  await untilRemoved(hosts, 0);
};

const { values: flags } = parseArgs({
  options: {
    rounds: { type: "string", default: "3" },
    replicas: { type: "string", default: "1,10,50,100,300" },
    scale: { type: "string", default: "50" },
    stack: { type: "string", default: "300" },
  },
});
const rounds = parseCount("rounds", flags.rounds);
const sizes = flags.replicas.split(",").map((size) => parseCount("replicas", size));
const scaledSize = flags.scale === "0" ? 0 : parseCount("scale", flags.scale, 2);
const stackTasks = parseCount("stack", flags.stack, 0);

await compareSystems(await prepareSystems(), { nodes: MANAGERS, rounds }, async (turn) => {
  const manager = await startCluster(turn.system, turn.hosts);
  const network = await createOverlay(manager, "bench");
  const bench = { ...turn, manager, network, nextStarts: await watchContainerStarts(turn.hosts) };
  // Warm up: the first container on a node has one-time costs, such as compiling the seccomp filter.
  await removeService(bench, await runService(manager, network, MANAGERS));
  for (const replicas of sizes) await measureService(bench, replicas);
  if (scaledSize > 0) await measureScaling(bench, scaledSize);
  if (turn.system !== TSWARM) return;
  // The network of the stack has the same subnet.
  await manager.delete(`/networks/${network}`);
  for (const services of STACK_SERVICES) if (services <= stackTasks) await measureStack(bench, services, stackTasks);
});
