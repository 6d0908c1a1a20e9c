// Measures what three real managers need for many simulated agents, with the embedded log and with three members of etcd.
// So both keep three copies on disk, and both use mutual TLS. Each number of agents and each datastore gets a new cluster.
// The agents join and idle. Then services of 100 tasks are created, a fifth of them is updated, and the leader is killed.
// All agents then reconnect at once, while commands are sent. The run fails if a node goes down or a task moves.
// The cluster has tunnels unless `--trusted-network` is given. Only the managers' own agents ("real agents") have real links.
// With `--until-idle` it ends after the idle phase. `--commit` measures the managers of that commit instead of the working tree.
// Usage, as root: node bench/managers.ts [--agents 1000,…] [--services 100] [--datastores embedded,etcd] [--idle 15]
//   [--trusted-network] [--until-idle] [--commit COMMIT] [--number 81]
import { parseArgs } from "node:util";
import type { DatastoreKind } from "#test-cluster/harness/namespaces/datastore.ts";
import { buildCommit, WORKING_TREE } from "#test-cluster/release/upgrade/builds.ts";
import { parseCount } from "./measure/arguments.ts";
import { comparePlacements, failOver, readPlacement } from "./measure/managers/fail-over.ts";
import { type IdleCluster, measureIdleLeader, withIdleAgents } from "./measure/managers/idle-leader.ts";
import { createServices, REPLICAS, updateServices } from "./measure/managers/services.ts";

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
    "until-idle": { type: "boolean", default: false },
    "trusted-network": { type: "boolean", default: false },
    commit: { type: "string" },
    number: { type: "string", default: "81" },
  },
});
const sizes = values.agents.split(",").map((size) => parseCount("agents", size));
const services = parseCount("services", values.services);
const updated = Math.ceil(services / 5);
const datastores = values.datastores.split(",").map(parseDatastore);
const idleMs = parseCount("idle", values.idle) * 1000;
const number = parseCount("number", values.number);
const identity = { name: `tswbench${number}`, number };
const build = values.commit === undefined ? WORKING_TREE : buildCommit(values.commit);

const printCommands = ([first = 0, ...later]: readonly number[]): void => {
  const sorted = later.toSorted((a, b) => a - b).map(Math.round);
  const times = `median ${sorted[sorted.length >> 1]} ms, longest ${sorted.at(-1)} ms`;
  console.log(`the first command took ${Math.round(first)} ms, and ${later.length} further ones: ${times}`);
};

const benchChanges = async ({ cluster, controls, agents, meter }: IdleCluster): Promise<void> => {
  const control = controls[0]!;
  await meter.measure(`create ${services * REPLICAS} tasks`, () => createServices(control, services));
  await meter.measure(`replace ${updated * REPLICAS} tasks`, () => updateServices(control, updated));
  const before = await readPlacement(control);
  await meter.printSizes();
  const leaderPid = await meter.leaderPid();
  const survivor = controls[cluster.layout.nodes.findIndex(({ name }) => cluster.managerPid(name) !== leaderPid)]!;
  let commandTimes: number[] = [];
  await meter.measure("reconnect", async () => {
    commandTimes = await failOver(leaderPid, agents, survivor);
  });
  printCommands(commandTimes);
  comparePlacements(before, await readPlacement(survivor));
};

for (const agents of sizes)
  for (const datastore of datastores) {
    console.log(`\n${agents} agents, ${datastore}, ${build.name}`);
    const options = {
      build,
      agents,
      datastore,
      hasDefaults: !values["trusted-network"],
      idleMs,
      identity,
      print: console.log,
    };
    if (values["until-idle"]) await measureIdleLeader(options);
    else await withIdleAgents(options, benchChanges);
  }
