// Measures how the leader's cost of a change grows with the cluster. It applies the same changes with more and more
// tasks, in one process without network and disk. The last column is the result: the growth should stay near 1.
// Usage: node bench/scale.ts [nodes = 1000] [tasks = 1000,10000,100000]
import { spawnSync } from "node:child_process";
import { limitHeapGrowth } from "#base/node/buffer-garbage.ts";
import {
  LARGE_LEADER_GROWTH_PERCENT,
  LARGE_LEADER_SESSIONS,
  MANAGER_BUFFER_ACCOUNTING,
  MANAGER_YOUNG_GENERATION,
} from "#base/node/manager-heap.ts";
import { OPTIMIZE_LATER } from "#base/node/optimize-later.ts";
import { createNetwork, createService, updateService } from "#control-plane/operations/index.ts";
import { NetworkSpec, PortConfig, ServiceSpec, type Task, TaskState } from "#proto/gen/types.ts";
import { isLost } from "#proto/model/node.ts";
import { type Cost, createLeader, IMAGE, type Leader } from "#test-cluster/release/scale/leader.ts";
import { spread } from "./measure/figures.ts";

/** All flags of V8 with which a manager works. */
const MANAGER_HEAP = [MANAGER_YOUNG_GENERATION, MANAGER_BUFFER_ACCOUNTING, ...OPTIMIZE_LATER];

// The longest turns depend on the settings of the garbage collector, so they must be those of a manager.
if (!MANAGER_HEAP.every((flag) => process.execArgv.includes(flag))) {
  const args = [...process.execArgv, ...MANAGER_HEAP, ...process.argv.slice(1)];
  process.exit(spawnSync(process.execPath, args, { stdio: "inherit" }).status ?? 1);
}

const REPLICAS = 100;
const LARGE = 5_000;
const RUNS = 7;
const [nodes = 1_000, sizes = [1_000, 10_000, 100_000]] = [
  process.argv[2] && Number(process.argv[2]),
  process.argv[3]?.split(",").map(Number),
].map((given) => given || undefined) as [number?, number[]?];
if (nodes >= LARGE_LEADER_SESSIONS) limitHeapGrowth(LARGE_LEADER_GROWTH_PERCENT);

const specOf = (name: string, network: string, replicas: number): ServiceSpec =>
  ServiceSpec.fromPartial({
    annotations: { name },
    replicas,
    task: { container: { image: IMAGE }, networks: [{ target: network }] },
  });

const createNetworks = (leader: Leader, count: number): Promise<Cost> =>
  leader.measure(async (write) => {
    for (let i = 0; i < count; i++) {
      const ipam = [{ subnet: `10.${64 + (i >> 6)}.${(i & 63) << 2}.0/22` }];
      const spec = NetworkSpec.fromPartial({ annotations: { name: `net${i}` }, driver: "overlay", ipv4: true, ipam });
      await write((tx, ctx) => createNetwork(tx, ctx, { spec }));
    }
  });

const createServices = (leader: Leader, count: number): Promise<Cost> =>
  leader.measure(async (write) => {
    for (let i = 0; i < count; i++)
      await write((tx, ctx) => createService(tx, ctx, { spec: specOf(`svc${i}`, `net${i}`, REPLICAS) }));
  });

/** Returns a running task. Each `n` returns one of another service. */
const runningTask = ({ state }: Leader, n: number): Task => {
  const services = [...state.all("service")];
  const tasks = state.tasksOfService(services[n % services.length]!.id);
  return tasks.filter((task) => task.status!.state === TaskState.TASK_RUNNING)[n]!;
};

const report = (leader: Leader, n: number, to: TaskState): Promise<Cost> => {
  const task = runningTask(leader, n);
  return leader.measure(() => leader.report(task.nodeId, [task], to));
};

const scaleByOne = (leader: Leader, n: number): Promise<Cost> => {
  const services = [...leader.state.all("service")];
  const service = services[n % services.length]!;
  const spec = { ...service.spec!, replicas: service.spec!.replicas + 1 };
  const request = { id: service.id, version: service.meta!.version, spec, rollback: false };
  return leader.measure((write) => write((tx, ctx) => updateService(tx, ctx, request)));
};

const lose = (leader: Leader, count: number): Promise<Cost> => {
  const up = leader.nodeIds.filter((id) => !isLost(leader.state.get("node", id)));
  return leader.measure(() => leader.lose(up.slice(1, 1 + count)));
};

const CHANGES: readonly (readonly [what: string, change: (leader: Leader, n: number) => Promise<Cost>])[] = [
  ["a task reports its status", (leader, n) => report(leader, n, TaskState.TASK_RUNNING)],
  ["a task fails", (leader, n) => report(leader, n, TaskState.TASK_FAILED)],
  ["a service is scaled up by one", scaleByOne],
  ["a node joins", (leader) => leader.measure(() => leader.join())],
  ["a node is lost", (leader) => lose(leader, 1)],
];

const first = new Map<string, number>();
const printRow = (what: string, tasks: number, costs: readonly Cost[]): void => {
  const { median } = spread(costs.map(({ ms }) => ms));
  const longest = Math.max(...costs.map(({ longestTurnMs }) => longestTurnMs));
  const work = Math.max(...costs.map(({ longestWorkMs }) => longestWorkMs));
  const { median: bytes } = spread(costs.map(({ sentBytes }) => sentBytes));
  const growth = median / (first.get(what) ?? median);
  if (!first.has(what)) first.set(what, median);
  const columns = [median.toFixed(1), longest.toFixed(0), work.toFixed(0), (bytes / 1e3).toFixed(0), growth.toFixed(2)];
  console.log(`${what.padEnd(32)}${String(tasks).padStart(9)}${columns.map((c) => c.padStart(16)).join("")}`);
};

const measureChanges = async (leader: Leader, tasks: number): Promise<void> => {
  for (const [what, change] of CHANGES) {
    const costs: Cost[] = [];
    for (let n = 0; n < RUNS; n++) {
      costs.push(await change(leader, n));
      await leader.settle();
    }
    printRow(what, tasks, costs);
  }
  printRow("a new leader takes over", tasks, [await leader.measure(leader.takeOver)]);
  printRow("and places its first task", tasks, [await scaleByOne(leader, 0)]);
};

console.log(`${nodes} nodes, services of ${REPLICAS} replicas with a network each\n`);
const titles = ["CPU ms", "longest turn ms", "without GC ms", "to nodes kB", "growth"];
console.log(`${"change".padEnd(32)}${"tasks".padStart(9)}${titles.map((title) => title.padStart(16)).join("")}`);
for (const tasks of sizes) {
  const alone = await createLeader(nodes, false);
  await createNetworks(alone, tasks / REPLICAS);
  printRow("all tasks get a node, no agents", tasks, [await createServices(alone, tasks / REPLICAS)]);
  const leader = await createLeader(nodes);
  printRow("the networks are created", tasks, [await createNetworks(leader, tasks / REPLICAS)]);
  printRow("all tasks get a node", tasks, [await createServices(leader, tasks / REPLICAS)]);
  printRow("all tasks run", tasks, [await leader.settle()]);
  await measureChanges(leader, tasks);
  printRow("a tenth of the nodes is lost", tasks, [await lose(leader, nodes / 10)]);
}

console.log(`\nservices of ${LARGE} replicas on one network, each with a published port\n`);
const leader = await createLeader(nodes);
await leader.measure(async (write) => {
  const ipam = [{ subnet: "10.64.0.0/16" }];
  const spec = NetworkSpec.fromPartial({ annotations: { name: "wide" }, driver: "overlay", ipv4: true, ipam });
  await write((tx, ctx) => createNetwork(tx, ctx, { spec }));
});
first.clear();
let services = 0;
for (const tasks of [LARGE, 10 * LARGE]) {
  const created = await leader.measure(async (write) => {
    for (; services < tasks / LARGE; services++) {
      const ports = [PortConfig.fromPartial({ target: 80, published: 8_000 + services })];
      const spec = { ...specOf(`svc${services}`, "wide", LARGE), ports };
      await write((tx, ctx) => createService(tx, ctx, { spec }));
    }
  });
  printRow("all tasks get a node", tasks, [created]);
  await leader.settle();
  await measureChanges(leader, tasks);
}
