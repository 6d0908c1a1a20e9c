// Compares how long operations on a cluster take with tswarm and Docker Swarm: starting a daemon, init, join and leave,
// and creating and removing an overlay network. Also compares the loss of a host with the default heartbeat: from the
// moment it is disconnected until its node is down, and until all replicas run elsewhere. The cluster has three managers
// and a worker.
// Usage, as root: node bench/lifecycle.ts [--rounds 5] [--losses 2] [--replicas 12]
// --losses is the number of rounds that lose a worker and then the leader. --replicas is the size of their service.
import { execFileSync } from "node:child_process";
import { parseArgs } from "node:util";
import { tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { parseCount } from "./measure/arguments.ts";
import { BARE_START } from "./measure/bare-node.ts";
import { engineClient } from "./measure/engine-client.ts";
import {
  findNode,
  initCluster,
  joinCluster,
  listNodes,
  MANAGERS,
  roleOf,
  startCluster,
  untilReady,
} from "./measure/engine-nodes.ts";
import { createOverlay, isRunning, listTasks, runService, untilRunning } from "./measure/engine-services.ts";
import { TSWARM } from "./measure/orchestrators.ts";
import { compareSystems, prepareSystems, type Turn } from "./measure/side-by-side.ts";
import { secondsFor, secondsSince, until } from "./measure/timing.ts";

const NODES = MANAGERS + 1;
const NETWORKS = 10;
/** The default of both systems. */
const HEARTBEAT_MS = 5_000;

const measureOperations = async ({ system, hosts, record }: Turn): Promise<void> => {
  const { nodes } = hosts.layout;
  const first = nodes[0]!;
  for (const node of nodes) record("daemon start → API answers", await system.start(hosts, node), "s");
  record("swarm init → node ready", await secondsFor(() => initCluster(first)), "s");
  system.trustNetwork(first);
  for (const node of nodes.slice(1)) {
    const role = roleOf(hosts, node);
    const seconds = await secondsFor(() => joinCluster(node, first, role));
    record(`swarm join → ${role.toLowerCase()} ready`, seconds, "s");
  }
  const manager = engineClient(first);
  for (let i = 0; i < NETWORKS; i++) {
    const start = performance.now();
    const id = await createOverlay(manager, `bench${i}`);
    record("network create, overlay", 1000 * secondsSince(start), "ms");
    record("network rm, overlay", 1000 * (await secondsFor(() => manager.delete(`/networks/${id}`))), "ms");
  }
  const leaving = engineClient(nodes[1]!);
  record("swarm leave --force, manager", await secondsFor(() => leaving.post("/swarm/leave?force=1")), "s");
};

/** These times include the start of `tsctl`. Also measures the least time in which any manager process could start. */
const measureTsctl = async ({ system, hosts, record }: Turn): Promise<void> => {
  const { nodes } = hosts.layout;
  const first = nodes[0]!;
  const secondsToReady = (node: NodeLayout, ...args: string[]): Promise<number> =>
    secondsFor(() => {
      tsctl(node, "cluster", ...args, "--advertise-addr", node.ipv4);
      return untilReady(engineClient(first), node, roleOf(hosts, node));
    });
  for (const node of nodes) await system.start(hosts, node);
  record("start of bare Node.js", await secondsFor(async () => execFileSync(process.execPath, BARE_START)), "s");
  record("tsctl cluster init → node ready", await secondsToReady(first, "init"), "s");
  for (const node of nodes.slice(1)) {
    const role = roleOf(hosts, node).toLowerCase();
    const token = tsctl(first, "cluster", "join-token", "--quiet", role).trim();
    const seconds = await secondsToReady(node, "join", "--token", token, `${first.ipv4}:2377`);
    record(`tsctl cluster join → ${role} ready`, seconds, "s");
  }
};

type Loss = {
  readonly role: string;
  readonly victim: NodeLayout;
  readonly replicas: number;
  /** The ids of the nodes that were lost before. */
  readonly lostIds: readonly string[];
};

/** Disconnects a host for good, and measures the effects from another manager. Returns the id of its node. */
const measureLoss = async ({ hosts, record }: Turn, { role, victim, replicas, lostIds }: Loss): Promise<string> => {
  const manager = engineClient(hosts.layout.nodes.find((node) => node !== victim)!);
  const { ID } = (await findNode(manager, victim))!;
  if (!(await listTasks(manager)).some((task) => task.NodeID === ID && isRunning(task)))
    throw new Error(`no replica runs on ${victim.name}, so its loss can't be measured`);
  // Disconnect it at a random moment between two heartbeats.
  await sleep(HEARTBEAT_MS * (1 + Math.random()));
  hosts.setLink(victim.name, false);
  const start = performance.now();
  await until("the node is down", async () => (await findNode(manager, victim))?.Status.State === "down");
  record(`${role}'s host lost → node down`, secondsSince(start), "s");
  await untilRunning(manager, replicas, [...lostIds, ID]);
  record(`${role}'s host lost → replicas run elsewhere`, secondsSince(start), "s");
  await hosts.kill(victim.name);
  return ID;
};

const measureLosses = async (turn: Turn, replicas: number): Promise<void> => {
  const { system, hosts } = turn;
  const manager = await startCluster(system, hosts);
  await runService(manager, await createOverlay(manager, "bench"), replicas);
  const worker = hosts.layout.nodes.at(-1)!;
  const workerId = await measureLoss(turn, { role: "worker", victim: worker, replicas, lostIds: [] });
  const { Description } = (await listNodes(manager)).find(({ ManagerStatus }) => ManagerStatus?.Leader)!;
  const leader = hosts.node(Description!.Hostname!);
  await measureLoss(turn, { role: "leader", victim: leader, replicas, lostIds: [workerId] });
};

const { values: flags } = parseArgs({
  options: {
    rounds: { type: "string", default: "5" },
    losses: { type: "string", default: "2" },
    replicas: { type: "string", default: "12" },
  },
});
const rounds = parseCount("rounds", flags.rounds, 0);
const losses = parseCount("losses", flags.losses, 0);
// Every host needs a replica that it can lose.
const replicas = parseCount("replicas", flags.replicas, NODES);

const systems = await prepareSystems();
await compareSystems(systems, { nodes: NODES, rounds }, measureOperations);
await compareSystems([TSWARM], { nodes: NODES, rounds }, measureTsctl);
await compareSystems(systems, { nodes: NODES, rounds: losses }, (turn) => measureLosses(turn, replicas));
