// Implements the faults: signals to real processes, firewall rules in the network namespace of a test host, and full
// disks.
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import type { Fault } from "#test-cluster/faults/nemesis/plan.ts";
import { ROOT, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import type { HostLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { cgroupProcesses, isAlive, sleep } from "#test-cluster/harness/namespaces/system.ts";

/** The size of a node's data disk. Images need some of it. */
const DISK_MIB = 192;
const TABLE = "nemesis";

export type Victim = { readonly cluster: TestCluster; readonly name: string; readonly other: string };

/**
 * Mounts a small disk as the node's data directory. Call this before its agent starts. The mount ends with the host's
 * mount namespace.
 */
export const smallDisk = (cluster: TestCluster, name: string): void => {
  cluster.onHost(
    name,
    "mount",
    "-t",
    "tmpfs",
    "-o",
    `size=${DISK_MIB}m`,
    "tmpfs",
    join(cluster.node(name).dir, "data"),
  );
};

export const signal = (pids: readonly number[], name: NodeJS.Signals): void => {
  for (const pid of pids) if (pid !== 0 && isAlive(pid)) process.kill(pid, name);
};

const dead = async (pids: readonly number[]): Promise<void> => {
  while (pids.some((pid) => pid !== 0 && isAlive(pid))) await sleep(10);
};

/** Returns a script for nft. Each rule begins with its chain, `input` or `output`. */
export const addRules = (rules: readonly string[]): string => {
  const chains = ["input", "output"].map(
    (hook) => `add chain inet ${TABLE} ${hook} { type filter hook ${hook} priority -300; }`,
  );
  return [`add table inet ${TABLE}`, ...chains, ...rules.map((r) => `add rule inet ${TABLE} ${r}`)].join("; ");
};

export const REMOVE_RULES = `add table inet ${TABLE}; delete table inet ${TABLE}`;

export const rulesAgainst = ({ ipv4 }: HostLayout): string[] => [
  `input ip saddr ${ipv4} drop`,
  `output ip daddr ${ipv4} drop`,
];

const cut = ({ cluster, name }: Victim, rules: readonly string[]): void => {
  cluster.onHost(name, "nft", addRules(rules));
};

/** Removes all firewall rules of the faults, if there are any. */
export const removeRules = (cluster: TestCluster, name: string): void => {
  cluster.onHost(name, "nft", REMOVE_RULES);
};

const filler = (cluster: TestCluster, name: string): string => join(cluster.node(name).dir, "data/filler");

export const fillDisk = (cluster: TestCluster, name: string, freeKib = 0): void => {
  const file = filler(cluster, name);
  // `cat` fails when the disk is full, which is intended.
  cluster.onHost(name, "sh", "-c", `cat /dev/zero >${file} 2>/dev/null; truncate -s -${freeKib}K ${file} || true`);
};

export const emptyDisk = (cluster: TestCluster, name: string): void => {
  cluster.onHost(name, "rm", "-f", filler(cluster, name));
};

/**
 * Promotes or demotes a node through any other node. Runs tsctl asynchronously, so that the clients in this process
 * continue. Throws the last error if no node accepts the change.
 */
export const changeRole = async (cluster: TestCluster, name: string, role: "demote" | "promote"): Promise<void> => {
  let refusal: unknown;
  for (const asked of cluster.layout.nodes.filter((node) => node.name !== name)) {
    const host = ["--host", `unix:${asked.socket}`];
    try {
      await promisify(execFile)(join(ROOT, "bin/tsctl"), [...host, "node", role, name], { timeout: 60_000 });
      return;
    } catch (error) {
      refusal = error;
    }
  }
  throw refusal;
};

/**
 * Applies a fault and resolves to a function that reverts it. Parts that are impossible in the node's current state,
 * for example because no manager runs, are skipped.
 */
export const inflict = async (victim: Victim, { kind }: Fault): Promise<() => Promise<void>> => {
  const { cluster, name, other } = victim;
  const manager = cluster.managerPid(name);
  const agent = cluster.agentPid(name);
  const nothing = async (): Promise<void> => {};
  switch (kind) {
    case "kill-manager":
      signal([manager], "SIGKILL");
      return nothing;
    case "end-manager":
      signal([manager], "SIGTERM");
      return nothing;
    case "kill-node":
      signal([agent, manager], "SIGKILL");
      await dead([agent, manager]);
      return () => restart(cluster, name);
    case "pause-manager":
      signal([manager], "SIGSTOP");
      return async () => signal([manager], "SIGCONT");
    case "pause-node":
      signal([agent, manager], "SIGSTOP");
      return async () => signal([agent, manager], "SIGCONT");
    case "cut":
      cut(victim, [`input iifname "eth0" drop`, `output oifname "eth0" drop`]);
      return async () => removeRules(cluster, name);
    case "deaf":
      cut(victim, [`input iifname "eth0" drop`]);
      return async () => removeRules(cluster, name);
    case "mute":
      cut(victim, [`output oifname "eth0" drop`]);
      return async () => removeRules(cluster, name);
    case "split":
      cut(victim, rulesAgainst(cluster.node(other)));
      return async () => removeRules(cluster, name);
    case "full-disk":
      fillDisk(cluster, name);
      return async () => emptyDisk(cluster, name);
    case "demote":
      // The demotion may have taken effect even if the command failed.
      await changeRole(cluster, name, "demote").catch(() => {});
      return () => changeRole(cluster, name, "promote");
  }
};

/** Starts the agent if it is not running. */
export const restart = async (cluster: TestCluster, name: string): Promise<void> => {
  if (cluster.agentPid(name) === 0 || !existsSync(cluster.node(name).socket)) await cluster.startAgent(name);
};

/** Reverts all faults of a host, except for a changed role. */
export const heal = async (cluster: TestCluster, name: string): Promise<void> => {
  removeRules(cluster, name);
  emptyDisk(cluster, name);
  signal(cgroupProcesses(`${cluster.node(name).cgroup}/host`), "SIGCONT");
  await restart(cluster, name);
};
