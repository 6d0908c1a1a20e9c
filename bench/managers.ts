// Measures what three real managers need for many simulated agents, with the embedded log and with three members of etcd.
// So both keep three copies on disk, and both use mutual TLS. Each number of agents and each datastore gets a new cluster.
// The agents join and idle. Then services of 100 tasks are created, a fifth of them is updated, and the leader is killed.
// All agents then reconnect at once, while commands are sent. The run fails if a node goes down or a task moves.
// The agents are on a fourth host, because managers serve connections from each other's hosts first.
// Usage, as root: node bench/managers.ts [--agents 1000,…] [--services 100] [--datastores embedded,etcd] [--idle 15]
import { parseArgs } from "node:util";
import { ControlDefinition } from "#proto/gen/control.ts";
import { QuorumDefinition } from "#proto/gen/quorum.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import type { TestCluster } from "#test-cluster/netns/cluster.ts";
import type { DatastoreKind } from "#test-cluster/netns/datastore.ts";
import { formCluster } from "#test-cluster/netns/form.ts";
import { sleep } from "#test-cluster/netns/system.ts";
import { type SimulatedAgents, startSimulatedAgents } from "#test-cluster/scale/simulated-agents.ts";
import { parseCount } from "./measure/arguments.ts";
import { withHosts } from "./measure/cluster.ts";
import { comparePlacements, failOver, readPlacement } from "./measure/managers/fail-over.ts";
import { startMeter } from "./measure/managers/meter.ts";
import { createServices, REPLICAS, updateServices } from "./measure/managers/services.ts";

const MANAGERS = 3;
const SETTLE_MS = 5_000;

const parseDatastore = (name: string): DatastoreKind => {
  if (name === "embedded" || name === "etcd") return name;
  console.error(`invalid --datastores "${name}": must be embedded or etcd`);
  process.exit(2);
};

const { values } = parseArgs({
  options: {
    agents: { type: "string", default: "1000" },
    services: { type: "string", default: "100" },
    datastores: { type: "string", default: "embedded,etcd" },
    idle: { type: "string", default: "15" },
  },
});
const sizes = values.agents.split(",").map((size) => parseCount("agents", size));
const services = parseCount("services", values.services);
const updated = Math.ceil(services / 5);
const datastores = values.datastores.split(",").map(parseDatastore);
const idleMs = parseCount("idle", values.idle) * 1000;

const printCommands = ([first = 0, ...later]: readonly number[]): void => {
  const sorted = later.toSorted((a, b) => a - b).map(Math.round);
  const times = `median ${sorted[sorted.length >> 1]} ms, longest ${sorted.at(-1)} ms`;
  console.log(`the first command took ${Math.round(first)} ms, and ${later.length} further ones: ${times}`);
};

const bench = async (cluster: TestCluster, size: number, netns: string): Promise<void> => {
  const { nodes } = cluster.layout;
  const channels = nodes.map(({ socket }) => openChannel(`unix:${socket}`));
  const controls = channels.map((channel) => createClient(ControlDefinition, channel));
  const control = controls[0]!;
  let agents: SimulatedAgents | undefined;
  const meter = startMeter(cluster, createClient(QuorumDefinition, channels[0]!), () => agents?.pids ?? []);
  try {
    await meter.measure("join", async () => {
      agents = await startSimulatedAgents(cluster, size, netns);
    });
    await sleep(SETTLE_MS);
    await meter.measure("idle", () => sleep(idleMs));
    await meter.measure(`create ${services * REPLICAS} tasks`, () => createServices(control, services));
    await meter.measure(`replace ${updated * REPLICAS} tasks`, () => updateServices(control, updated));
    const before = await readPlacement(control);
    await meter.printSizes();
    const leaderPid = await meter.leaderPid();
    const survivor = controls[nodes.findIndex(({ name }) => cluster.managerPid(name) !== leaderPid)]!;
    let commandTimes: number[] = [];
    await meter.measure("reconnect", async () => {
      commandTimes = await failOver(leaderPid, agents!, survivor);
    });
    printCommands(commandTimes);
    comparePlacements(before, await readPlacement(survivor));
  } finally {
    agents?.stop();
    for (const channel of channels) channel.close();
  }
};

for (const size of sizes)
  for (const datastore of datastores)
    await withHosts(MANAGERS + 1, async (hosts) => {
      const cluster = { ...hosts, layout: { ...hosts.layout, nodes: hosts.layout.nodes.slice(0, MANAGERS) } };
      await formCluster(cluster, MANAGERS, [], { datastore });
      console.log(`\n${size} agents, ${datastore}`);
      await bench(cluster, size, hosts.layout.nodes[MANAGERS]!.netns);
    });
