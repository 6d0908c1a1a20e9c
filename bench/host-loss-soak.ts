// Looks for false alarms. Every node drops a share of the packets that it receives, the CPUs are overloaded, and one agent after
// the other is stopped or killed, and started again. No node may be declared down, and no task may move. At the end a host is
// really lost, which the same counters must show. Exits with 1 if either fails.
// Usage, as root: node bench/host-loss-soak.ts [--minutes 30] [--loss 5] [--burners 2 × CPUs] [--nice 0]
// --loss is in percent. --burners is the number of processes that only use CPU time, and --nice their niceness.
import { type ChildProcess, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { availableParallelism, cpus, loadavg } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { parseCount } from "./measure/arguments.ts";
import { restartAgent } from "./measure/cluster.ts";
import { printFigures } from "./measure/figures.ts";
import { createWeb, withSite } from "./measure/host-loss/site.ts";
import { secondsFor, until } from "./measure/timing.ts";

const MINUTE_MS = 60_000;
/** What is counted in the logs of all nodes. */
const LOGGED = {
  suspicions: "nodes stopped answering pings",
  managersGivenUp: "manager does not respond",
  downByWitnesses: "other nodes can't reach a node",
  downByHeartbeats: "node missed its heartbeats",
};
type Counts = Record<keyof typeof LOGGED | "movedTasks", number>;

const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "30" },
    loss: { type: "string", default: "5" },
    burners: { type: "string", default: String(2 * availableParallelism()) },
    nice: { type: "string", default: "0" },
  },
});
const minutes = parseCount("minutes", values.minutes);
const loss = parseCount("loss", values.loss, 0);
const burners = parseCount("burners", values.burners, 0);
const nice = parseCount("nice", values.nice, 0);

/** It ends with this process. */
const startBurner = (): ChildProcess =>
  spawn("nice", ["-n", `${nice}`, "sh", "-c", `while kill -0 ${process.pid}; do :; done`], { stdio: "ignore" });

const dropPackets = (cluster: TestCluster, node: string): void => {
  const rule = `iifname eth0 numgen random mod 100 < ${loss} counter drop`;
  cluster.onHost(
    node,
    "nft",
    `table inet soak { chain loss { type filter hook prerouting priority -500; ${rule}; }; }`,
  );
};

const droppedAt = (cluster: TestCluster, node: string): string =>
  /packets (\d+)/.exec(cluster.onHost(node, "nft", "list table inet soak"))![1]!;

/** Returns a function that counts what has happened since this call. */
const startCounting = (cluster: TestCluster): (() => Counts) => {
  const readLogs = (): string =>
    cluster.layout.nodes.map(({ dir }) => readFileSync(join(dir, "agent.log"), "utf8")).join("");
  const before = readLogs();
  const tasks = new Set(liveContainers(cluster).map(({ taskId }) => taskId));
  const original = tasks.size;
  return () => {
    const logs = readLogs();
    for (const { taskId } of liveContainers(cluster)) tasks.add(taskId);
    const logged = Object.entries(LOGGED).map(([key, text]) => [
      key,
      logs.split(text).length - before.split(text).length,
    ]);
    return { movedTasks: tasks.size - original, ...Object.fromEntries(logged) };
  };
};

/** The mean of all CPUs. */
const idleMs = (): number => cpus().reduce((sum, { times }) => sum + times.idle, 0) / cpus().length;

const soak = async (cluster: TestCluster, nodes: readonly string[]): Promise<boolean> => {
  const count = startCounting(cluster);
  const loads: number[] = [];
  for (let minute = 0; minute < minutes; minute++) {
    const [node, idleBefore, end] = [nodes[minute % nodes.length]!, idleMs(), sleep(MINUTE_MS)];
    const signal = minute % 2 === 0 ? "SIGTERM" : "SIGKILL";
    const seconds = await secondsFor(() => restartAgent(cluster, node, signal));
    await end;
    loads.push(loadavg()[0]!);
    const load = `load ${loads.at(-1)}, ${Math.round((100 * (idleMs() - idleBefore)) / MINUTE_MS)}% idle`;
    console.log(
      `minute ${minute + 1}: ${load}, ${node} back ${seconds.toFixed(1)} s after ${signal}, ${JSON.stringify(count())}`,
    );
  }
  printFigures(`load on ${availableParallelism()} CPUs`, loads, "");
  console.log(`dropped packets: ${nodes.map((node) => droppedAt(cluster, node)).join(", ")}`);
  const { movedTasks, downByWitnesses, downByHeartbeats } = count();
  return movedTasks + downByWitnesses + downByHeartbeats === 0;
};

const noticesLoss = async (cluster: TestCluster): Promise<boolean> => {
  const count = startCounting(cluster);
  cluster.setLink(liveContainers(cluster).at(-1)!.node, false);
  const seconds = await secondsFor(() => until("a task moves", async () => count().movedTasks > 0));
  const counts = count();
  console.log(`a real loss moved the first task after ${seconds.toFixed(1)} s: ${JSON.stringify(counts)}`);
  return counts.suspicions > 0 && counts.downByWitnesses > 0;
};

await withSite({ name: "tswsoak", number: 25 }, async (cluster) => {
  const nodes = cluster.layout.nodes.map(({ name }) => name);
  createWeb(cluster);
  for (const node of nodes) dropPackets(cluster, node);
  for (let i = 0; i < burners; i++) startBurner().unref();
  console.log(`${minutes} minutes, ${loss}% loss, ${burners} burners at nice ${nice}; counts are totals`);
  const wasCalm = await soak(cluster, nodes);
  console.log(wasCalm ? "PASSED: no node was down, no task moved" : "FAILED: a node was down, or a task moved");
  const wasNoticed = await noticesLoss(cluster);
  if (!wasNoticed) console.log("FAILED: witnesses did not declare the real loss");
  process.exitCode = wasCalm && wasNoticed ? 0 : 1;
});
