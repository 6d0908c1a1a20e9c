// Creates a temporary cluster for a benchmark, in which all nodes are managers. It is removed even when the benchmark
// fails.
import { mkdirSync, mkdtempSync } from "node:fs";
import { join } from "node:path";
import { ControlDefinition } from "#proto/gen/control.ts";
import { createClient, openChannel, type RpcClient } from "#proto/rpc/client.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import {
  type ClusterOptions,
  createCluster,
  findCluster,
  keepLogs,
  ROOT,
  type TestCluster,
} from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster, loadImages } from "#test-cluster/harness/namespaces/form.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { cpuSecondsOf } from "./cpu-time.ts";
import { until } from "./timing.ts";

const DEFAULT_IDENTITY = { name: "tswbench", number: 81 };
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
/** How long an interrupted benchmark may take to notice that its hosts are gone. */
const GRACE_MS = 3_000;

/** After a signal, the process ends when the last of its clusters is removed. */
let clusters = 0;

export type Control = RpcClient<ControlDefinition>;

/** Copies the logs of the nodes to a new folder, because they are removed with the cluster. */
const saveLogs = ({ layout }: TestCluster, name: string): void => {
  const parent = join(ROOT, "build/test-logs");
  mkdirSync(parent, { recursive: true });
  const folder = mkdtempSync(join(parent, `${name}-`));
  keepLogs(layout, folder);
  console.error(`The logs of the nodes are in ${folder}`);
};

/**
 * Runs `bench` with new hosts on which no agent runs yet, and removes them. If it fails, their logs are kept. After a signal it
 * then ends the process.
 */
export const withHosts = async (
  nodes: number,
  bench: (hosts: TestCluster) => Promise<void>,
  identity: Pick<ClusterOptions, "name" | "number"> = DEFAULT_IDENTITY,
): Promise<void> => {
  const interruption = Promise.withResolvers<void>();
  let isInterrupted = false;
  const interrupt = (): void => {
    isInterrupted = true;
    interruption.resolve();
  };
  for (const signal of SIGNALS) process.on(signal, interrupt);
  await findCluster(identity.name)?.down();
  clusters++;
  const finished = createCluster({ ...identity, nodes }).then(bench);
  try {
    await Promise.race([finished, interruption.promise]);
  } catch (error) {
    const cluster = findCluster(identity.name);
    if (cluster) saveLogs(cluster, identity.name);
    throw error;
  } finally {
    const cluster = findCluster(identity.name);
    await cluster?.down();
    if (isInterrupted) {
      // The benchmark was still running, and may have started something during the removal.
      await Promise.race([finished.catch(() => {}), sleep(GRACE_MS)]);
      await cluster?.down();
    }
    if (--clusters === 0 && isInterrupted) process.exit(1);
    for (const signal of SIGNALS) process.off(signal, interrupt);
  }
};

/** Loads the images for the containers of benchmarks on all nodes. */
const loadBenchImages = async (cluster: TestCluster): Promise<void> => {
  const { images } = await ensureImages();
  loadImages(
    cluster,
    images.filter((i) => /busybox|tools/.test(i.archive)).map((i) => i.archive),
  );
};

/**
 * Runs `bench` with a new cluster and a client that is connected to its first node, and removes the cluster.
 * @param root the checkout whose agents and managers run
 */
export const withCluster = (
  nodes: number,
  bench: (cluster: TestCluster, control: Control) => Promise<void>,
  identity = DEFAULT_IDENTITY,
  root = ROOT,
): Promise<void> =>
  withHosts(
    nodes,
    async (cluster) => {
      await formCluster({ ...cluster, startAgent: (name) => cluster.startAgentOf(root, name) }, nodes);
      await loadBenchImages(cluster);
      const channel = openChannel(`unix:${cluster.layout.nodes[0]!.socket}`);
      try {
        await bench(cluster, createClient(ControlDefinition, channel));
      } finally {
        channel.close();
      }
    },
    identity,
  );

/** The CPU seconds that all processes of a cluster have used so far: agents, managers, runtime and containers. */
export const cpuSeconds = (cluster: TestCluster): number => cpuSecondsOf(cluster.layout.cgroup);

export const restartAgent = async (cluster: TestCluster, node: string, signal: NodeJS.Signals): Promise<void> => {
  const pid = cluster.agentPid(node);
  if (pid === 0) throw new Error(`the agent of ${node} has ended by itself`);
  process.kill(pid, signal);
  await until(`the agent of ${node} ends`, async () => cluster.agentPid(node) === 0);
  await cluster.startAgent(node);
};
