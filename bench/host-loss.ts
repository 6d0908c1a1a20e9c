// Measures what follows the loss of a host: the time until the last request by virtual IP, DNS and published port that still goes
// to it, until its node is down, and until all replicas run elsewhere. The host is taken off the switch and keeps its carrier.
// "No managers" pauses all managers first. For comparison, "heartbeats only" raises the heartbeat period by 1 ms, so that the
// leader does not listen to witnesses.
// Usage, as root: node bench/host-loss.ts [--rounds 1] [--trusted-network]
import { spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";
import { fixSwitchMac, setSwitched } from "#test-cluster/e2e/floating-lan.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { addressesOf, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { joinCgroup, sleep } from "#test-cluster/harness/namespaces/system.ts";
import { createRouter } from "#test-cluster/release/hosts/outside.ts";
import { parseCount } from "./measure/arguments.ts";
import { engineClient } from "./measure/engine-client.ts";
import { findNode, listNodes, MANAGERS, roleOf, untilReady } from "./measure/engine-nodes.ts";
import { untilRunning } from "./measure/engine-services.ts";
import { printFigures } from "./measure/figures.ts";
import { command, createWeb, IMAGE, PUBLISHED_PORT, REPLICAS, withSite } from "./measure/host-loss/site.ts";
import { until } from "./measure/timing.ts";

const KINDS = ["worker", "leader", "worker with a volume", "no managers", "heartbeats only"] as const;
type Kind = (typeof KINDS)[number];
const [WORKER, CLIENT] = ["node4", "node5"];
/** Requests must avoid the lost host for this long. */
const STEADY_MS = 4_000;

const figures = new Map<string, number[]>();

/** Starts requests in a network namespace. The result waits until they are steady, and returns the time of the last bad one. */
const startRequests = async (
  cluster: TestCluster,
  netns: string,
  ...args: string[]
): Promise<() => Promise<number>> => {
  const program = join(import.meta.dirname, "measure/host-loss/request-worker.ts");
  const child = spawn("nsenter", [`--net=${netns}`, process.execPath, program, ...args], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  joinCgroup(`${cluster.layout.cgroup}/outside`, child.pid!);
  let [lastGood, lastBad] = [0, 0];
  createInterface(child.stdout).on("line", (line) => {
    const { at, isGood } = JSON.parse(line);
    if (isGood) lastGood = Math.max(lastGood, at);
    else lastBad = Math.max(lastBad, at);
  });
  await until(`requests begin: ${args}`, async () => lastGood + lastBad > 0, 30_000);
  return async () => {
    await until(
      `requests fail, then succeed: ${args}`,
      async () => lastBad > 0 && lastGood > lastBad + STEADY_MS,
      30_000,
    );
    child.stdin.end();
    return lastBad;
  };
};

const startClients = async (cluster: TestCluster, victim: string) => {
  const containers = liveContainers(cluster);
  const lost = containers.filter(({ node }) => node === victim).flatMap(addressesOf);
  if (lost.length === 0) throw new Error(`no replica runs on ${victim}, so its loss can't be measured`);
  const inside = `/proc/${containers.find(({ node }) => node === CLIENT)!.pid}/ns/net`;
  const outside = `/run/netns/${cluster.layout.switchNetns}`;
  return {
    "virtual IP": await startRequests(cluster, inside, "connect", "web", "80"),
    DNS: await startRequests(cluster, inside, "resolve", "tasks.web", ...lost),
    "published port": await startRequests(cluster, outside, "connect", cluster.node(CLIENT).ipv4, `${PUBLISHED_PORT}`),
  };
};

const measureLoss = async (cluster: TestCluster, kind: Kind): Promise<void> => {
  const managers = cluster.layout.nodes.slice(0, MANAGERS);
  const leader = (await listNodes(engineClient(managers[0]!))).find(({ ManagerStatus }) => ManagerStatus?.Leader)!;
  const victim = cluster.node(kind === "leader" ? leader.Description!.Hostname! : WORKER);
  const manager = engineClient(managers.find((node) => node !== victim)!);
  const { ID } = (await findNode(manager, victim))!;
  const clients = await startClients(cluster, victim.name);
  await sleep(1_000 * (1 + Math.random()));

  const paused = kind === "no managers" ? managers.map(({ name }) => cluster.managerPid(name)) : [];
  if (paused.includes(0)) throw new Error("a manager is not running");
  for (const pid of paused) process.kill(pid, "SIGSTOP");
  setSwitched(cluster, victim.name, false);
  const lostAt = Date.now();
  const record = (what: string, at: number): void => {
    const label = `${kind}: ${what}`;
    figures.set(label, [...(figures.get(label) ?? []), (at - lostAt) / 1_000]);
  };
  if (paused.length === 0) {
    const isDown = async (): Promise<boolean> => (await findNode(manager, victim))?.Status.State === "down";
    await Promise.all([
      until("the node is down", isDown).then(() => record("node down", Date.now())),
      untilRunning(manager, REPLICAS, [ID]).then(() => record("replicas run elsewhere", Date.now())),
    ]);
  }
  for (const [path, lastBad] of Object.entries(clients)) record(`last request by ${path}`, await lastBad());

  setSwitched(cluster, victim.name, true);
  for (const pid of paused) process.kill(pid, "SIGCONT");
  await untilReady(manager, victim, roleOf(cluster, victim));
};

const measureKinds = async (cluster: TestCluster): Promise<void> => {
  fixSwitchMac(cluster);
  await createRouter(cluster);
  for (const kind of KINDS) {
    command(cluster, `cluster update --dispatcher-heartbeat ${kind === "heartbeats only" ? "5001ms" : "5s"}`);
    createWeb(cluster);
    const hasVolume = kind === "worker with a volume";
    if (hasVolume) command(cluster, `run --detach --name db --node ${WORKER} --volume data:/data ${IMAGE}`);
    await measureLoss(cluster, kind);
    if (hasVolume) command(cluster, "rm --force db");
    command(cluster, "service rm web");
    await until("all containers have ended", async () => liveContainers(cluster).length === 0);
  }
};

const { values } = parseArgs({
  options: { rounds: { type: "string", default: "1" }, "trusted-network": { type: "boolean" } },
});
const rounds = parseCount("rounds", values.rounds);

// Each round has a new cluster, because a node that returns before it is down is exempt from early verdicts for minutes.
for (let round = 0; round < rounds; round++)
  await withSite({ name: "tswhostloss", number: 24 }, measureKinds, !values["trusted-network"]);
for (const label of [...figures.keys()].sort()) printFigures(label.padEnd(64), figures.get(label)!, "s");
