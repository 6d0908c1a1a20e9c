// Starts three managers of a build, and lets simulated agents join and idle. The agents are always those of the working tree.
// They are on a fourth host, because managers serve connections from each other's hosts first.
import { ControlDefinition } from "#proto/gen/control.ts";
import { QuorumDefinition } from "#proto/gen/quorum.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import type { ClusterOptions, TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import type { DatastoreKind } from "#test-cluster/harness/namespaces/datastore.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { type SimulatedAgents, startSimulatedAgents } from "#test-cluster/release/scale/simulated-agents.ts";
import type { Build } from "#test-cluster/release/upgrade/builds.ts";
import { type Control, withHosts } from "../cluster.ts";
import { type Meter, memoryMibOf, startMeter } from "./meter.ts";

const MANAGERS = 3;
const SETTLE_MS = 5_000;

export type IdleOptions = {
  readonly build: Build;
  readonly agents: number;
  readonly datastore?: DatastoreKind;
  /** Without it, the cluster has a trusted network. */
  readonly hasDefaults?: boolean;
  readonly idleMs?: number;
  readonly identity?: Pick<ClusterOptions, "name" | "number">;
  /** Gets the lines of the meter's table. Default: they are dropped. */
  readonly print?: (line: string) => void;
};

export type IdleCluster = {
  /** Only the managers. */
  readonly cluster: TestCluster;
  /** One client for each manager. */
  readonly controls: readonly Control[];
  readonly agents: SimulatedAgents;
  readonly meter: Meter;
};

/** Runs `bench` when the agents have joined a new cluster and idled, and removes the cluster. */
export const withIdleAgents = (options: IdleOptions, bench: (idle: IdleCluster) => Promise<void>): Promise<void> => {
  const { build, datastore = "embedded", hasDefaults = false, idleMs = 15_000, print = () => {} } = options;
  const run = async (hosts: TestCluster): Promise<void> => {
    const nodes = hosts.layout.nodes.slice(0, MANAGERS);
    const startAgent = (name: string): Promise<void> => hosts.startAgentOf(build.root, name);
    const cluster = { ...hosts, startAgent, layout: { ...hosts.layout, nodes } };
    await formCluster(cluster, MANAGERS, [], { datastore, hasDefaults });
    const channels = nodes.map(({ socket }) => openChannel(`unix:${socket}`));
    const controls = channels.map((channel) => createClient(ControlDefinition, channel));
    let agents: SimulatedAgents | undefined;
    const meter = startMeter(cluster, createClient(QuorumDefinition, channels[0]!), () => agents?.pids ?? [], print);
    try {
      await meter.measure("join", async () => {
        agents = await startSimulatedAgents(cluster, options.agents, hosts.layout.nodes[MANAGERS]!.netns);
      });
      await sleep(SETTLE_MS);
      await meter.measure("idle", () => sleep(idleMs));
      await bench({ cluster, controls, agents: agents!, meter });
    } finally {
      agents?.stop();
      for (const channel of channels) channel.close();
    }
  };
  return withHosts(MANAGERS + 1, run, options.identity);
};

/** The RSS of the idle leader of a new cluster, in MiB. Rejects unless all agents have a session at that time. */
export const measureIdleLeader = async (options: IdleOptions): Promise<number> => {
  let mib = 0;
  await withIdleAgents(options, async ({ agents, meter }) => {
    mib = memoryMibOf(await meter.leaderPid());
    const sessions = await agents.countSessions(0);
    if (sessions < agents.count) throw new Error(`only ${sessions} of ${agents.count} agents have a session`);
  });
  return mib;
};
