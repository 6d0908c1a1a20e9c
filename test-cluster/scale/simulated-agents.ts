// Starts simulated agents in a process of their own, in the network namespace of the cluster's first node.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { type TestCluster, tsctl } from "#test-cluster/netns/cluster.ts";

/** The image that simulated nodes say they have. */
export const SIMULATED_IMAGE = "localhost/simulated:1";

/** A constraint for its tasks, if all real nodes are managers. They could not get the image. */
export const SIMULATED_ONLY = "node.role==worker";

/**
 * Resolves when `count` agents have a session. Their numbers begin with `first`. They end when the process's standard
 * input ends.
 */
export const startSimulatedAgents = async (
  cluster: TestCluster,
  first: number,
  count: number,
): Promise<ChildProcess> => {
  const { netns } = cluster.node("node1");
  const token = tsctl(cluster.node("node1"), "cluster", "join-token", "-q", "worker").trim();
  const managers = cluster.layout.nodes.map(({ ipv4 }) => `${ipv4}:2377`);
  const program = join(import.meta.dirname, "simulated-agents-process.ts");
  const command = [process.execPath, program, token, String(first), String(count), ...managers];
  const agents = spawn("ip", ["netns", "exec", netns, ...command], { stdio: ["pipe", "pipe", "inherit"] });
  await new Promise((resolve, reject) => {
    agents.stdout!.once("data", resolve);
    agents.once("exit", (code) => reject(new Error(`the simulated agents have ended with code ${code}`)));
  });
  return agents;
};

/** Counts the agents whose present session began after `since`, in ms since the epoch. */
export const countSessions = async (agents: ChildProcess, since: number): Promise<number> => {
  agents.stdin!.write(`${since}\n`);
  const [answer] = await once(agents.stdout!, "data");
  return Number(String(answer));
};
