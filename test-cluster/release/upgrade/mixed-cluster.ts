// A test cluster with autolock whose nodes can run different builds. Programs are started asynchronously, so that
// requests continue meanwhile.
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { isAlive } from "#test-cluster/harness/namespaces/system.ts";
import type { Build } from "#test-cluster/release/upgrade/builds.ts";

/** Runs tsctl. The words of `line` are separated by blanks. Each of `more` is one argument. */
export type Client = (line: string, ...more: string[]) => Promise<string>;

export type MixedCluster = {
  readonly hosts: TestCluster;
  /** The tsctl of a build, connected to a node. If it asks for the unlock key, it gets it. */
  client(build: Build, node: string): Client;
  unlockKey(): string;
  /** Starts an agent, and unlocks its manager if it has one. */
  start(build: Build, node: string): Promise<void>;
  /** Stops an agent as a service manager does, and waits for its manager too. Its containers continue. */
  stop(node: string): Promise<void>;
  /** Creates the cluster on a node. */
  init(build: Build, node: string, ...flags: string[]): Promise<void>;
  join(build: Build, node: string, role: "manager" | "worker", manager: string): Promise<void>;
};

export const lines = (text: string): string[] => text.split("\n").filter((line) => line !== "");

const TSCTL_LIMIT_MS = 120_000;

export const createMixedCluster = async (name: string, number: number, nodes: number): Promise<MixedCluster> => {
  await findCluster(name)?.down();
  const hosts = await createCluster({ name, number, nodes, kind: "namespaces" });
  const env = { ...process.env, TSWARM_CONFIG: join(hosts.layout.dir, "config.json") };
  let unlockKey = "";

  const client: MixedCluster["client"] =
    (build, node) =>
    async (line, ...more) => {
      const args = ["--host", `unix:${hosts.node(node).socket}`, ...line.split(" "), ...more];
      // The addresses of the nodes exist only in the cluster's namespaces.
      const command = ["netns", "exec", hosts.layout.switchNetns, join(build.root, "bin/tsctl"), ...args];
      const running = promisify(execFile)("ip", command, { env, timeout: TSCTL_LIMIT_MS });
      // Most commands end without reading it.
      running.child.stdin!.on("error", () => {}).end(`${unlockKey}\n`);
      return (await running).stdout;
    };

  return {
    hosts,
    client,
    unlockKey: () => unlockKey,
    async start(build, node) {
      await hosts.startAgentOf(build.root, node);
      const tsctl = client(build, node);
      const state = await eventually(`${node} answers`, 15_000, () => tsctl("info --format {{.State}}"));
      if (state.trim() === "locked") await tsctl("cluster unlock");
    },
    async stop(node) {
      const manager = hosts.managerPid(node);
      process.kill(hosts.agentPid(node), "SIGTERM");
      const hasEnded = (): boolean => hosts.agentPid(node) === 0 && (manager === 0 || !isAlive(manager));
      await eventually(`the agent of ${node} has ended`, 15_000, hasEnded);
    },
    async init(build, node, ...flags) {
      const tsctl = client(build, node);
      // Builds without the flag have no tunnels by default.
      const network = (await tsctl("cluster init --help")).match(/--trusted-network/) ?? [];
      await tsctl(`cluster init --autolock --advertise-addr ${hosts.node(node).ipv4}`, ...network, ...flags);
      unlockKey = (await tsctl("cluster unlock-key --quiet")).trim();
    },
    async join(build, node, role, manager) {
      const token = (await client(build, manager)(`cluster join-token --quiet ${role}`)).trim();
      const [own, remote] = [hosts.node(node).ipv4, `${hosts.node(manager).ipv4}:2377`];
      await client(build, node)(`cluster join --advertise-addr ${own} --token ${token} ${remote}`);
    },
  };
};
