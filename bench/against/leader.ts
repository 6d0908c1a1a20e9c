// Figures of a leader with simulated agents, as in bench/managers.ts.
import { withIdleAgents } from "../measure/managers/idle-leader.ts";
import { memoryMibOf } from "../measure/managers/meter.ts";
import { createServices, REPLICAS } from "../measure/managers/services.ts";
import { cpuMicros } from "../measure/put-cluster.ts";
import type { Figure, Group, Side } from "./group.ts";

const AGENTS = 1_000;
const SERVICES = 10;
const IDLE_MS = 5_000;

const MEMORY: Figure = { title: `RSS of an idle leader with ${AGENTS} agents`, unit: "MiB" };
const PLACING: Figure = { title: `its CPU time to start ${SERVICES * REPLICAS} tasks`, unit: "s" };

const measureLeader = ({ build, identity, record }: Side): Promise<void> =>
  withIdleAgents({ build, identity, agents: AGENTS, idleMs: IDLE_MS }, async ({ agents, controls, meter }) => {
    const pid = await meter.leaderPid();
    record(MEMORY, memoryMibOf(pid));
    const sessions = await agents.countSessions(0);
    if (sessions < AGENTS) throw new Error(`only ${sessions} of ${AGENTS} agents have a session`);
    const before = cpuMicros(pid);
    await createServices(controls[0]!, SERVICES);
    record(PLACING, (cpuMicros(pid) - before) / 1e6);
  });

export const LEADER: Group = {
  figures: [MEMORY, PLACING],
  seconds: 220,
  // Both run at once, because these figures are no wall times, and much of the run is waiting.
  async measurePair(sides) {
    const runs = sides.map(measureLeader);
    // After a failure, the other cluster must be gone too.
    await Promise.allSettled(runs);
    await Promise.all(runs);
  },
};
