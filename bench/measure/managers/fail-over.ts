// Kills the leader of a cluster with simulated agents, and checks that neither nodes, tasks nor users suffer.
import { setTimeout as sleep } from "node:timers/promises";
import { TswarmError } from "#base/errors.ts";
import { TaskState } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import type { SimulatedAgents } from "#test-cluster/release/scale/simulated-agents.ts";
import type { Control } from "../cluster.ts";

const RECONNECT_MS = 150_000;
const POLL_MS = 500;
const COMMAND_PAUSE_MS = 1_000;

/** What must be the same before and after: each ready node with the time since when it is, and each running task. */
export type Placement = { readonly nodes: readonly string[]; readonly tasks: readonly string[] };

export const readPlacement = async (control: Control): Promise<Placement> => {
  const nodes = (await control.listNodes({ filters: [] })).nodes.map(({ node }) => node!);
  const { tasks } = await control.listTasks({ filters: [] });
  return {
    nodes: nodes.filter(isReady).map(({ id, status }) => `${id} ${status!.since}`),
    tasks: tasks.filter(({ desiredState }) => desiredState === TaskState.TASK_RUNNING).map(({ id }) => id),
  };
};

export const comparePlacements = (before: Placement, after: Placement): void => {
  const missing = (kind: keyof Placement): number => {
    const kept = new Set(after[kind]);
    return before[kind].filter((item) => !kept.has(item)).length;
  };
  console.log(`${missing("nodes")} of ${before.nodes.length} nodes went down`);
  console.log(`${missing("tasks")} of ${before.tasks.length} tasks moved`);
  if (missing("nodes") + missing("tasks") > 0) process.exitCode = 1;
};

/** Reads a node and changes its label. Returns the time in ms, with the repetitions after temporary errors. */
const timeCommand = async (control: Control): Promise<number> => {
  const began = performance.now();
  for (;;) {
    try {
      const { id, meta, spec } = (await control.getNode({ ref: "simulated0" })).node!.node!;
      const annotations = { ...spec!.annotations!, labels: { written: String(Math.round(began)) } };
      await control.updateNode({ id, version: meta!.version, spec: { ...spec!, annotations } });
      return performance.now() - began;
    } catch (error) {
      const { retryable, code } = TswarmError.from(error);
      if (!retryable && code !== "unknown_outcome") throw error;
      if (performance.now() - began > RECONNECT_MS) throw error;
      await sleep(100);
    }
  }
};

/**
 * Kills the leader, and sends commands until all agents have their view from a new one. The leader's own agent starts it again.
 * Returns the times of the commands in ms. The first one includes the election.
 * @param control a client of another manager
 */
export const failOver = async (leaderPid: number, agents: SimulatedAgents, control: Control): Promise<number[]> => {
  const killedAt = Date.now();
  process.kill(leaderPid, "SIGKILL");
  const times: number[] = [];
  let isOver = false;
  const sendCommands = async (): Promise<void> => {
    for (; !isOver; await sleep(COMMAND_PAUSE_MS)) times.push(await timeCommand(control));
  };
  const awaitSessions = async (): Promise<void> => {
    let sessions = 0;
    while (sessions < agents.count && Date.now() < killedAt + RECONNECT_MS) {
      await sleep(POLL_MS);
      sessions = await agents.countSessions(killedAt);
    }
    isOver = true;
    if (sessions === agents.count) return;
    console.log(`only ${sessions} of ${agents.count} agents have reconnected in the time of the next row`);
    process.exitCode = 1;
  };
  await Promise.all([sendCommands(), awaitSessions()]);
  return times;
};
