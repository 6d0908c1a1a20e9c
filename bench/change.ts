// Measures what one more task costs in an overlay network with 1,000 endpoints on three nodes, and for comparison with
// 20 endpoints. It uses real containers.
//
// The time starts when the watch stream reports the task as running. It ends for the entries when the kernels of the
// other nodes have its forwarding and neighbour entries (rtnetlink notifications). It ends for the rules when
// connections to the service's virtual IP can reach it: the nftables rules have changed in SAMPLE containers of each
// node. Times can be negative, because the entries are sent when the task is assigned to a node, and not when it has
// started.
//
// Usage, as root: node bench/change.ts [endpoints = 1000] [changes = 10]
// For the cost of one more service instead: node bench/change.ts services [containers = 300] [rounds = 10]
import { NamespaceEvents } from "#net/kernel/namespace-events.ts";
import { createNetns, deleteNetns } from "#net/kernel/netns.ts";
import { overlayNs } from "#net/model/ifname.ts";
import type { Task } from "#proto/gen/types.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { type Control, cpuSeconds, withCluster } from "./measure/cluster.ts";
import { printFigures } from "./measure/figures.ts";
import { measureServiceChanges } from "./measure/service-changes.ts";
import { createOverlay, idleService, isRunning, type TaskWatch, watchTasks } from "./measure/tasks.ts";

const ENDPOINTS = Number(process.argv[2] ?? 1_000);
const CHANGES = Number(process.argv[3] ?? 10);
const FEW = 20;
const SERVICES = 20;
const NODES = 3;
const SAMPLE = 8;
const POLL_MS = 1;
const LIMIT_MS = 60_000;
/** The agent batches changes of backends for up to a second. After this time, the next change is measured alone. */
const SETTLE_MS = 2_000;
/** How long the CPU usage of idle nodes is measured. */
const IDLE_MS = 20_000;
/** CPU seconds per millisecond: half a core. */
const BUSY_CPU_PER_MS = 0.5 / 1_000;

type Bench = {
  readonly cluster: TestCluster;
  readonly control: Control;
  readonly watch: TaskWatch;
  readonly network: string;
};
type Expected = { readonly ns: string; readonly what: string };

/** Records when the kernel reports changes in the added namespaces: performance.now() by "namespace what". */
const watchKernel = (path: string) => {
  const seen = new Map<string, number>();
  const record = ({ ns, what }: Expected): void => {
    const key = `${ns} ${what}`;
    if (!seen.has(key)) seen.set(key, performance.now());
  };
  const events = new NamespaceEvents(path, (ns, event) => {
    if (event.topic === "fdb" && !event.gone && event.entry.destination !== undefined)
      record({ ns, what: event.entry.mac });
    if (event.topic === "neigh" && !event.gone) record({ ns, what: event.neighbour.address });
    if (event.topic === "nft") record({ ns, what: "rules" });
  });
  const timer = setInterval(() => events.drain(), POLL_MS);
  return {
    add: (ns: string, file: string) => events.add(ns, file),
    clear: () => seen.clear(),
    /** Waits for all expected changes since the last `clear`, and returns the time of the last one. */
    all: async (wanted: readonly Expected[]): Promise<number> => {
      const keys = wanted.map(({ ns, what }) => `${ns} ${what}`);
      for (const began = performance.now(); !keys.every((key) => seen.has(key)); await sleep(POLL_MS)) {
        const missing = keys.filter((key) => !seen.has(key));
        if (performance.now() - began > LIMIT_MS) throw new Error(`not seen in ${LIMIT_MS} ms: ${missing.join(", ")}`);
      }
      return Math.max(...keys.map((key) => seen.get(key)!));
    },
    close: () => {
      clearInterval(timer);
      events.close();
    },
  };
};

/** The CPU usage of all nodes during the next `ms`, in CPU seconds per millisecond. */
const measureCpu = async (cluster: TestCluster, ms: number): Promise<number> => {
  const from = cpuSeconds(cluster);
  await sleep(ms);
  return (cpuSeconds(cluster) - from) / ms;
};

/** Waits until the nodes use little CPU, and no longer less than before. */
const waitUntilIdle = async (cluster: TestCluster): Promise<void> => {
  for (let before = Number.POSITIVE_INFINITY; ;) {
    const used = await measureCpu(cluster, SETTLE_MS);
    if (used < BUSY_CPU_PER_MS && used > 0.8 * before) return;
    before = used;
  }
};

const nameOf = (n: number): string => `bench${n}`;

/** Scales a service. Resolves with a function that waits until all replicas run and returns the time. */
const scale = async ({ control, watch }: Bench, n: number, replicas: number): Promise<() => Promise<number>> => {
  const { service } = await control.getService({ ref: nameOf(n) });
  const { meta, spec, id } = service!;
  await control.updateService({ id, version: meta!.version, spec: { ...spec!, replicas }, rollback: false });
  return () => watch.until(`${replicas} running`, (tasks) => tasks.filter(isRunning).length === replicas, id);
};

const scaleAll = async (bench: Bench, replicas: number): Promise<void> => {
  const waits: (() => Promise<number>)[] = [];
  for (let n = 0; n < SERVICES; n++) waits.push(await scale(bench, n, replicas));
  for (const wait of waits) await wait();
};

const tasksOf = async ({ control }: Bench): Promise<Task[]> => (await control.listTasks({ filters: [] })).tasks;

/** Measures CHANGES changes, one after the other. Each adds one task to a service. */
const measureChanges = async (bench: Bench, replicas: number): Promise<void> => {
  const { cluster, control, network } = bench;
  const path = `/run/netns/tsbench-${process.pid}`;
  createNetns(path);
  const kernel = watchKernel(path);
  const figures = {
    asked: [] as number[],
    known: [] as number[],
    entry: [] as number[],
    rules: [] as number[],
    cpu: [] as number[],
  };
  try {
    const { nodes } = await control.listNodes({ filters: [] });
    const hostOf = new Map(nodes.map(({ node }) => [node!.id, node!.description!.hostname]));
    const before = await tasksOf(bench);
    const vni = (await control.getNetwork({ ref: network })).view!.network!.vni;
    const sampled = new Map<string, string[]>();
    for (const [id, name] of hostOf) {
      const run = `/proc/${cluster.agentPid(name)}/root${cluster.node(name).dir}/run/netns`;
      kernel.add(id, `${run}/${overlayNs(vni)}`);
      const here = before.filter((t) => t.nodeId === id);
      const sample = here.filter((_, i) => i % Math.ceil(here.length / SAMPLE) === 0);
      for (const task of sample) kernel.add(task.id, `/proc/${task.status!.pid}/ns/net`);
      sampled.set(
        id,
        sample.map((t) => t.id),
      );
    }
    const known = new Set(before.map((t) => t.id));
    await waitUntilIdle(cluster);
    const idlePerMs = await measureCpu(cluster, IDLE_MS);
    for (let n = 0; n < CHANGES; n++) {
      kernel.clear();
      const cpu = cpuSeconds(cluster);
      const asked = performance.now();
      const wait = await scale(bench, n % SERVICES, replicas + 1 + Math.floor(n / SERVICES));
      const running = await wait();
      const task = (await tasksOf(bench)).find((t) => !known.has(t.id))!;
      known.add(task.id);
      const { mac, ipv4 } = task.attachments[0]!;
      const others = [...hostOf.keys()].filter((id) => id !== task.nodeId);
      const entries = others.flatMap((ns) => [mac, ipv4.split("/")[0]!].map((what) => ({ ns, what })));
      figures.asked.push(running - asked);
      const entered = await kernel.all(entries);
      figures.known.push(entered - asked);
      figures.entry.push(entered - running);
      const rules = others.flatMap((id) => sampled.get(id)!.map((ns) => ({ ns, what: "rules" })));
      figures.rules.push((await kernel.all(rules)) - running);
      await waitUntilIdle(cluster);
      figures.cpu.push(1000 * (cpuSeconds(cluster) - cpu - idlePerMs * (performance.now() - asked)));
    }
  } finally {
    kernel.close();
    deleteNetns(path);
  }
  const p99 = (values: readonly number[]) => [...values].sort((a, b) => a - b)[Math.ceil(values.length * 0.99) - 1]!;
  printFigures("request → task running", figures.asked, "ms", 1);
  printFigures("request → entries on the other nodes", figures.known, "ms", 1);
  printFigures("task running → entries on the other nodes", figures.entry, "ms", 1);
  printFigures("task running → rules in their containers", figures.rules, "ms", 1);
  printFigures("CPU time of all nodes per change", figures.cpu, "ms", 0);
  console.log(
    `  99th percentile: entries ${p99(figures.entry).toFixed(1)} ms, rules ${p99(figures.rules).toFixed(1)} ms`,
  );
};

const measureTaskChanges = async (cluster: TestCluster, control: Control): Promise<void> => {
  const watch = await watchTasks(control);
  const bench: Bench = { cluster, control, watch, network: await createOverlay(control, "bench") };
  try {
    for (let n = 0; n < SERVICES; n++)
      await control.createService({ spec: idleService(nameOf(n), bench.network, FEW / SERVICES) });
    await scaleAll(bench, FEW / SERVICES);
    console.log(`== ${FEW} endpoints, ${SERVICES} services`);
    await measureChanges(bench, FEW / SERVICES);
    const each = Math.ceil(ENDPOINTS / SERVICES);
    const at = performance.now();
    await scaleAll(bench, each);
    console.log(
      `== ${each * SERVICES} endpoints, ${SERVICES} services (${((performance.now() - at) / 1000).toFixed(0)} s to start)`,
    );
    await measureChanges(bench, each);
  } finally {
    watch.close();
  }
};

if (process.argv[2] === "services")
  await measureServiceChanges(Number(process.argv[3] ?? 300), Number(process.argv[4] ?? 10));
else await withCluster(NODES, measureTaskChanges);
