// Measures what three real managers need for many simulated agents, with the embedded log and with three members of etcd.
// So both keep three copies on disk, and both use mutual TLS. Each number of agents and each datastore gets a new cluster.
// The agents join and idle. Then services of 100 tasks are created, a fifth of them is updated, and the leader is killed.
// All agents share one process. When its CPU time is near the elapsed time, it limits the step.
// Usage, as root: node bench/managers.ts [--agents 1000,…] [--services 100] [--datastores embedded,etcd] [--idle 15]
import type { ChildProcess } from "node:child_process";
import { parseArgs } from "node:util";
import { ControlDefinition } from "#proto/gen/control.ts";
import { QuorumDefinition } from "#proto/gen/quorum.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import type { TestCluster } from "#test-cluster/netns/cluster.ts";
import type { DatastoreKind } from "#test-cluster/netns/datastore.ts";
import { formCluster } from "#test-cluster/netns/form.ts";
import { sleep } from "#test-cluster/netns/system.ts";
import { countSessions, startSimulatedAgents } from "#test-cluster/scale/simulated-agents.ts";
import { parseCount } from "./measure/arguments.ts";
import { withHosts } from "./measure/cluster.ts";
import { startMeter } from "./measure/managers/meter.ts";
import { createServices, REPLICAS, updateServices } from "./measure/managers/services.ts";

const MANAGERS = 3;
const SETTLE_MS = 5_000;
const RECONNECT_MS = 150_000;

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

/** Kills the leader, and waits until all agents have a new session. The leader's own agent starts it again. */
const failOver = async (leaderPid: number, agents: ChildProcess, size: number): Promise<void> => {
  const killedAt = Date.now();
  process.kill(leaderPid, "SIGKILL");
  let sessions = 0;
  while (sessions < size && Date.now() < killedAt + RECONNECT_MS) {
    await sleep(200);
    sessions = await countSessions(agents, killedAt);
  }
  if (sessions === size) return;
  console.log(`only ${sessions} of ${size} agents have reconnected in the time of the next row`);
  process.exitCode = 1;
};

const bench = async (cluster: TestCluster, size: number): Promise<void> => {
  const channel = openChannel(`unix:${cluster.node("node1").socket}`);
  const control = createClient(ControlDefinition, channel);
  let agents: ChildProcess | undefined;
  const meter = startMeter(cluster, createClient(QuorumDefinition, channel), () => (agents ? [agents.pid!] : []));
  try {
    await meter.measure("join", async () => {
      agents = await startSimulatedAgents(cluster, 0, size);
    });
    await sleep(SETTLE_MS);
    await meter.measure("idle", () => sleep(idleMs));
    await meter.measure(`create ${services * REPLICAS} tasks`, () => createServices(control, services));
    await meter.measure(`replace ${updated * REPLICAS} tasks`, () => updateServices(control, updated));
    await meter.printSizes();
    const leaderPid = await meter.leaderPid();
    await meter.measure("reconnect", () => failOver(leaderPid, agents!, size));
  } finally {
    agents?.stdin?.end();
    channel.close();
  }
};

for (const size of sizes)
  for (const datastore of datastores)
    await withHosts(MANAGERS, async (cluster) => {
      await formCluster(cluster, MANAGERS, [], { datastore });
      console.log(`\n${size} agents, ${datastore}`);
      await bench(cluster, size);
    });
