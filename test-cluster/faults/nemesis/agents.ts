// Injects random faults into the agents of real workers while services change: full disks, exhausted file descriptors,
// killed agents, and clients that don't read their output. No address may be used twice at any time. Afterwards every
// node must work and run exactly the tasks that the cluster has assigned to it. Meanwhile operators look after an
// application with data, and the guarantees must hold for it (operators/).
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import type { Random } from "#base/random.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { emptyDisk, fillDisk, restart, smallDisk } from "#test-cluster/faults/nemesis/inflict.ts";
import { startOperators } from "#test-cluster/faults/nemesis/operators/operate.ts";
import { judge } from "#test-cluster/faults/nemesis/operators/rules.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { createCluster, ROOT, type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { watchAddresses } from "#test-cluster/harness/namespaces/duplicate-addresses.ts";
import { formCluster, loadImages } from "#test-cluster/harness/namespaces/form.ts";
import { run, sleep } from "#test-cluster/harness/namespaces/system.ts";

/** The only manager. It gets no faults, because the test changes services through it. */
const MANAGER = "node1";
const MAX_REPLICAS = 8;
const IMAGES = ["localhost/web:1", "localhost/busybox:1"];
/**
 * A failed component is restarted after up to 10 s and counts as healthy 10 s later. The rest is a margin for a busy
 * machine.
 */
const RECOVER_MS = 90_000;
/** The memory limit for agents and managers. They must not buffer logs that a client does not read. */
const MAX_MEMORY_BYTES = 600 << 20;

/** The file in the cluster's folder that gets all that the rules of the operators have judged. */
export const EVIDENCE = "evidence.json";

const KINDS = ["full-disk", "no-files", "few-files", "kill-agent", "slow-reader"] as const;
type Kind = (typeof KINDS)[number];
type Fault = { readonly kind: Kind; readonly node: string; readonly pauseMs: number; readonly durationMs: number };

export type AgentNemesisOptions = {
  readonly seed: number;
  readonly seconds: number;
  readonly print: (line: string) => void;
};

/** Creates a cluster with one manager, and workers with small disks. */
export const agentNemesisCluster = async (name: string, number: number, nodes: number): Promise<TestCluster> => {
  const { images } = await ensureImages();
  const archives = images.filter((image) => IMAGES.includes(image.name)).map((image) => image.archive);
  const cluster = await createCluster({ name, number, nodes });
  try {
    for (const node of cluster.layout.nodes) if (node.name !== MANAGER) smallDisk(cluster, node.name);
    await formCluster(cluster, 1, [], { hasDefaults: true });
    loadImages(cluster, archives);
    const ask = (...args: string[]) => tsctl(cluster.node(MANAGER), ...args);
    ask("network", "create", "--driver", "overlay", "net");
    const service = [
      "service",
      "create",
      "--detach",
      "--network",
      "net",
      "--replicas",
      "4",
      "--stop-grace-period",
      "1s",
    ];
    ask(...service, "--name", "web", "--publish", "8080:80", "localhost/web:1");
    ask(...service, "--name", "chatty", "localhost/busybox:1", "sh", "-c", "while :; do seq 3000; sleep 0.2; done");
  } catch (error) {
    await cluster.down();
    throw error;
  }
  return cluster;
};

const drawFaults = (random: Random, workers: readonly string[], seconds: number): Fault[] => {
  const faults: Fault[] = [];
  for (let ms = 0; ms < seconds * 1_000;) {
    const fault = {
      kind: KINDS[random.int(KINDS.length)]!,
      node: workers[random.int(workers.length)]!,
      pauseMs: random.int(2_000),
      durationMs: 1_000 + random.int(random.int(3) === 0 ? 15_000 : 4_000),
    };
    faults.push(fault);
    ms += fault.pauseMs + fault.durationMs;
  }
  return faults;
};

/** Sets the soft limit of open files, by default to the hard limit, which does not change. */
const limitFiles = (pid: number, files?: number): void => {
  if (pid === 0) return;
  const [, hard = ""] = /^Max open files +\d+ +(\d+)/m.exec(readFileSync(`/proc/${pid}/limits`, "utf8")) ?? [];
  run("prlimit", [`--pid=${pid}`, `--nofile=${files ?? hard}:${hard}`]);
};

/** Applies the fault. Returns a function that reverts it. */
const inflict = async (cluster: TestCluster, { kind, node }: Fault, random: Random): Promise<() => Promise<void>> => {
  const agent = cluster.agentPid(node);
  switch (kind) {
    case "full-disk":
      fillDisk(cluster, node);
      return async () => emptyDisk(cluster, node);
    case "no-files":
      limitFiles(agent, 0);
      return async () => limitFiles(cluster.agentPid(node));
    case "few-files":
      limitFiles(agent, readdirSync(`/proc/${agent}/fd`).length + random.int(20));
      return async () => limitFiles(cluster.agentPid(node));
    case "kill-agent":
      process.kill(agent, "SIGKILL");
      return () => restart(cluster, node);
    case "slow-reader": {
      const reader: ChildProcess = spawn(
        join(ROOT, "bin/tsctl"),
        ["--host", `unix:${cluster.node(MANAGER).socket}`, "logs", "--follow", "chatty"],
        { stdio: ["ignore", "pipe", "ignore"] },
      );
      return async () => void reader.kill("SIGKILL");
    }
  }
};

/** Scales and updates the services until the returned function is called. */
const startChanges = (cluster: TestCluster, random: Random): (() => Promise<void>) => {
  let isStopped = false;
  const change = async (): Promise<void> => {
    const service = ["web", "chatty"][random.int(2)]!;
    const args =
      random.int(4) === 0
        ? ["service", "update", "--detach", "--force", service]
        : ["service", "scale", "--detach", `${service}=${1 + random.int(MAX_REPLICAS)}`];
    await promisify(execFile)(join(ROOT, "bin/tsctl"), ["--host", `unix:${cluster.node(MANAGER).socket}`, ...args]);
  };
  const work = async (): Promise<void> => {
    for (; !isStopped; await sleep(random.int(2_000))) await change();
  };
  const working = work();
  return async () => {
    isStopped = true;
    await working;
  };
};

type Row = Readonly<Record<string, string>>;

const rows = (cluster: TestCluster, ...args: string[]): Row[] =>
  tsctl(cluster.node(MANAGER), ...args, "--no-trunc", "--format", "json")
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line));

const memoryOf = (pid: number): number =>
  Number(/^VmRSS:\s+(\d+) kB/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))![1]) * 1024;

/** Lists everything that is wrong in a cluster without active faults. */
const problemsOf = (cluster: TestCluster): string[] => {
  const problems: string[] = [];
  for (const { Hostname, Status, ComponentErrors } of rows(cluster, "node", "ls"))
    if (Status !== "Ready") problems.push(`${Hostname} is ${Status}: ${ComponentErrors}`);
  const tasks = ["web", "chatty"].flatMap((service) => rows(cluster, "service", "ps", service));
  const wanted = tasks.filter(({ DesiredState }) => DesiredState === "Running");
  for (const task of wanted)
    if (!task.CurrentState!.startsWith("Running")) problems.push(`${task.Name} is ${task.CurrentState}: ${task.Error}`);
  const live = liveContainers(cluster);
  for (const { taskId, node } of live)
    if (!wanted.some(({ ID }) => ID === taskId)) problems.push(`${taskId} runs on ${node}, but has no running task`);
  for (const { ID, Name } of wanted)
    if (!live.some(({ taskId }) => taskId === ID)) problems.push(`${Name} has no container`);
  if (problems.length > 0) return problems;
  const web = JSON.parse(tsctl(cluster.node(MANAGER), "service", "inspect", "web"))[0].vips[0].ipv4;
  for (const { taskId, node } of live) {
    // busybox wget in this image crashes when it resolves a name or has a timeout option, so use other tools for these.
    const script = `busybox nslookup web 127.0.0.11 && busybox timeout 5 busybox wget -q -O - http://${web}/`;
    try {
      tsctl(cluster.node(MANAGER), "exec", taskId, "busybox", "sh", "-c", script);
    } catch (error) {
      problems.push(`${taskId} on ${node} can't reach web: ${(error as Error).message}`);
    }
  }
  for (const { name } of cluster.layout.nodes)
    for (const pid of [cluster.agentPid(name), cluster.managerPid(name)])
      if (pid !== 0 && memoryOf(pid) > MAX_MEMORY_BYTES)
        problems.push(`process ${pid} of ${name} uses ${memoryOf(pid) >> 20} MiB`);
  return problems;
};

const waitForRecovery = async (cluster: TestCluster): Promise<string[]> => {
  let problems: string[] = [];
  for (const deadline = Date.now() + RECOVER_MS; Date.now() < deadline; await sleep(500)) {
    problems = problemsOf(cluster);
    if (problems.length === 0) return [];
  }
  return problems;
};

/** Runs random faults for `seconds`. Resolves to the problems found and the number of faults. */
export const runAgentNemesis = async (
  cluster: TestCluster,
  { seed, seconds, print: printLine }: AgentNemesisOptions,
): Promise<{ readonly problems: readonly string[]; readonly faults: number }> => {
  const print = (line: string): void => printLine(`${new Date().toISOString().slice(11, 23)} ${line}`);
  const random = seededRandom(seed);
  const workers = cluster.layout.nodes.map(({ name }) => name).filter((name) => name !== MANAGER);
  const faults = drawFaults(random, workers, seconds);
  const options = { manager: MANAGER, seed: seed + 2, seconds, recoverMs: RECOVER_MS, print };
  const finishOperating = await startOperators(cluster, options);
  const stopWatching = watchAddresses(cluster);
  const stopChanges = startChanges(cluster, seededRandom(seed + 1));
  for (const fault of faults) {
    await sleep(fault.pauseMs);
    print(`${fault.kind} ${fault.node}, ${fault.durationMs} ms`);
    const undo = await inflict(cluster, fault, random);
    await sleep(fault.durationMs);
    await undo();
    // The agent may have ended because of the fault. On a real host the service manager would restart it.
    await restart(cluster, fault.node);
  }
  await stopChanges();
  const evidence = await finishOperating();
  writeFileSync(join(cluster.layout.dir, EVIDENCE), JSON.stringify(evidence));
  const { problems: violations, cases } = judge(evidence);
  print(`cases for each rule: ${JSON.stringify(cases)}`);
  const left = await waitForRecovery(cluster);
  const { problems } = await stopWatching();
  return { problems: [...problems, ...left, ...violations], faults: faults.length };
};
