// Measures how long it takes to create, scale and remove services, as a client sees it on the watch stream, and the CPU
// time per replica. The cluster has three nodes, which are all managers. The containers run busybox `sleep` on one
// overlay network. Docker Swarm's figures were measured in the same way. The largest size is also deployed as a stack.
// Usage, as root: node bench/services.ts [maximum replicas = 300]
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestCluster, tsctl } from "#test-cluster/netns/cluster.ts";
import { type Control, cpuSeconds, withCluster } from "./measure/cluster.ts";
import { startWithCrun } from "./measure/crun.ts";
import { printFigures } from "./measure/figures.ts";
import {
  createOverlay,
  hasEnded,
  idleService,
  idleStack,
  isRunning,
  type TaskWatch,
  watchTasks,
} from "./measure/tasks.ts";

const NODES = 3;
/** `create` and `remove` are Docker Swarm's times in seconds. */
const SIZES: readonly { replicas: number; runs: number; create?: number; remove?: number }[] = [
  { replicas: 1, runs: 7, create: 1.08, remove: 5.8 },
  { replicas: 10, runs: 5, create: 3.39 },
  { replicas: 50, runs: 3, create: 14.1 },
  { replicas: 100, runs: 3, create: 24.7, remove: 15.2 },
  { replicas: 300, runs: 2 },
];
const SCALE_RUNS = 3;
const STACK = { tasks: 300, services: [1, 10], runs: 3 };
const SWARM_CPU = 0.42;

type Bench = {
  readonly cluster: TestCluster;
  readonly control: Control;
  readonly watch: TaskWatch;
  readonly network: string;
};

const create = async ({ control, watch, network }: Bench, replicas: number): Promise<{ id: string; s: number }> => {
  const at = performance.now();
  const { service } = await control.createService({ spec: idleService("bench", network, replicas) });
  const id = service!.id;
  const all = await watch.until(`${replicas} running`, (t) => t.filter(isRunning).length === replicas, id);
  return { id, s: (all - at) / 1000 };
};

const remove = async ({ control, watch }: Bench, id: string): Promise<number> => {
  const at = performance.now();
  await control.removeService({ ref: id });
  return ((await watch.until("removed", (t) => t.length === 0, id)) - at) / 1000;
};

const scale = async (
  { control, watch }: Bench,
  id: string,
  replicas: number,
): Promise<{ s: number; removed: number }> => {
  const { service } = await control.getService({ ref: id });
  const spec = { ...service!.spec!, replicas };
  const at = performance.now();
  await control.updateService({ id, version: service!.meta!.version, spec, rollback: false });
  const settled = await watch.until(
    `${replicas} running`,
    (t) => t.every((x) => isRunning(x) || hasEnded(x)) && t.filter(isRunning).length === replicas,
    id,
  );
  const removed = await watch.until("records removed", (t) => t.length === replicas, id);
  return { s: (settled - at) / 1000, removed: (removed - at) / 1000 };
};

/** The seconds from the start of `tsctl stack deploy` until all tasks run. Removes the stack afterwards. */
const deployStack = async ({ cluster, watch }: Bench, services: number): Promise<number> => {
  const node = cluster.layout.nodes[0]!;
  const file = join(node.dir, "stack.json");
  writeFileSync(file, JSON.stringify(idleStack(services, STACK.tasks / services)));
  const at = performance.now();
  tsctl(node, "stack", "deploy", "--detach", "-c", file, "bench");
  const all = await watch.until("the stack runs", (t) => t.filter(isRunning).length === STACK.tasks);
  tsctl(node, "stack", "rm", "bench");
  await watch.until("removed", (t) => t.length === 0);
  return (all - at) / 1000;
};

const benchStack = async (bench: Bench, services: number): Promise<void> => {
  const times: number[] = [];
  const ratios: number[] = [];
  for (let run = 0; run < STACK.runs; run++) {
    const floor = await startWithCrun(STACK.tasks);
    times.push(await deployStack(bench, services));
    ratios.push(times.at(-1)! / floor.s);
  }
  printFigures(`stack deploy → all running, ${services} × ${STACK.tasks / services} tasks`, times, "s", 2);
  printFigures("  time, as a multiple of that of `crun run`", ratios, "×", 2);
};

const maxReplicas = Number(process.argv[2] ?? 300);
await withCluster(NODES, async (cluster, control) => {
  const watch = await watchTasks(control);
  const bench = { cluster, control, watch, network: await createOverlay(control, "bench") };
  // Warm up: the first container on a node compiles the seccomp filter, and the first one on an overlay creates its
  // namespace.
  await remove(bench, (await create(bench, NODES)).id);
  for (const size of SIZES.filter((s) => s.replicas <= maxReplicas)) {
    const created: number[] = [];
    const removed: number[] = [];
    const cpu: number[] = [];
    const ratios: number[] = [];
    const cpuRatios: number[] = [];
    for (let run = 0; run < size.runs; run++) {
      const floor = await startWithCrun(size.replicas);
      const before = cpuSeconds(cluster);
      const { id, s } = await create(bench, size.replicas);
      created.push(s);
      const used = cpuSeconds(cluster) - before;
      cpu.push(used / size.replicas);
      ratios.push(s / floor.s);
      cpuRatios.push(used / floor.cpu);
      removed.push(await remove(bench, id));
    }
    printFigures(`create → all running, ${size.replicas} replicas`, created, "s", 2, size.create);
    printFigures("  CPU time of all nodes per replica", cpu, "s", 3, SWARM_CPU);
    printFigures("  time, as a multiple of that of `crun run`", ratios, "×", 2);
    // Other processes on the machine influence this one less.
    printFigures("  CPU time, as a multiple of that of `crun run`", cpuRatios, "×", 2);
    printFigures("  remove → all removed", removed, "s", 2, size.remove);
  }
  if (maxReplicas >= 50) {
    const { id } = await create(bench, 10);
    const up: number[] = [];
    const down: number[] = [];
    const removed: number[] = [];
    for (let run = 0; run < SCALE_RUNS; run++) {
      up.push((await scale(bench, id, 50)).s);
      const less = await scale(bench, id, 10);
      down.push(less.s);
      removed.push(less.removed);
    }
    printFigures("scale 10 → 50", up, "s", 2, 9.7);
    printFigures("scale 50 → 10, containers stopped", down, "s", 2, 4.3);
    printFigures("  task records removed", removed, "s", 2, 9.2);
    await remove(bench, id);
  }
  await control.removeNetwork({ ref: bench.network });
  if (maxReplicas >= STACK.tasks) for (const services of STACK.services) await benchStack(bench, services);
  watch.close();
});
