// Starts simulated agents in processes of their own.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";

/** The image that simulated nodes say they have. */
export const SIMULATED_IMAGE = "localhost/simulated:1";

/** A constraint for its tasks, if all real nodes are managers. They could not get the image. */
export const SIMULATED_ONLY = "node.role==worker";

/** A process with more agents could not open their connections within the time that each of them allows. */
const AGENTS_PER_PROCESS = 500;

export type SimulatedAgents = {
  readonly count: number;
  readonly pids: readonly number[];
  /** Counts the agents that have got their view in a present session that began after `since`, in ms since the epoch. */
  countSessions(since: number): Promise<number>;
  stop(): void;
};

const countSessions = async (child: ChildProcess, since: number): Promise<number> => {
  child.stdin!.write(`${since}\n`);
  const [answer] = await once(child.stdout!, "data");
  return Number(String(answer));
};

/**
 * Resolves when `count` agents have a session. All nodes of the cluster must be managers.
 * @param netns the network namespace of the agents
 */
export const startSimulatedAgents = async (
  cluster: TestCluster,
  count: number,
  netns = cluster.node("node1").netns,
): Promise<SimulatedAgents> => {
  const token = tsctl(cluster.node("node1"), "cluster", "join-token", "-q", "worker").trim();
  const managers = cluster.layout.nodes.map(({ ipv4 }) => `${ipv4}:2377`);
  const program = join(import.meta.dirname, "simulated-agents-process.ts");
  const children: ChildProcess[] = [];
  const stop = (): void => {
    for (const child of children) child.stdin!.end();
  };
  for (let first = 0; first < count; first += AGENTS_PER_PROCESS) {
    const size = Math.min(AGENTS_PER_PROCESS, count - first);
    const command = [process.execPath, program, token, String(first), String(size), ...managers];
    const child = spawn("ip", ["netns", "exec", netns, ...command], { stdio: ["pipe", "pipe", "inherit"] });
    children.push(child);
    await new Promise((resolve, reject) => {
      child.stdout.once("data", resolve);
      child.once("exit", (code) => {
        stop();
        reject(new Error(`the simulated agents have ended with code ${code}`));
      });
    });
  }
  return {
    count,
    pids: children.map(({ pid }) => pid!),
    async countSessions(since) {
      const counts = await Promise.all(children.map((child) => countSessions(child, since)));
      return counts.reduce((sum, sessions) => sum + sessions, 0);
    },
    stop,
  };
};
