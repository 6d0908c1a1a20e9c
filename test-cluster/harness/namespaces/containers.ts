// Finds the containers that really run on the hosts of a test cluster by their cgroups, independently of the control
// plane.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { cgroupRoots, run } from "#test-cluster/harness/namespaces/system.ts";

export type LiveContainer = {
  readonly node: string;
  readonly taskId: string;
  /** The container's first process. Together with its start time it identifies the process uniquely. */
  readonly pid: number;
  readonly startedAt: number;
};

/**
 * Returns the process if it is process 1 of a pid namespace (proc(5), NSpid); undefined otherwise, or if it has ended.
 */
const firstOf = (pid: number): { readonly pid: number; readonly startedAt: number } | undefined => {
  try {
    const inner = /^NSpid:\s+\d+\s+(\d+)$/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1];
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    return inner === "1" && fields[0] !== "Z" ? { pid, startedAt: Number(fields[19]) } : undefined;
  } catch {
    return undefined;
  }
};

const list = (path: string): string[] => {
  try {
    return readdirSync(path);
  } catch {
    return [];
  }
};

const processesIn = (cgroup: string): number[] => {
  try {
    return readFileSync(join(cgroup, "cgroup.procs"), "utf8").split("\n").filter(Boolean).map(Number);
  } catch {
    return [];
  }
};

export const liveContainers = (cluster: TestCluster): LiveContainer[] => {
  const root = cgroupRoots().find((r) => list(join(r, cluster.layout.cgroup)).length > 0)!;
  return cluster.layout.nodes.flatMap((node) => {
    const parent = join(root, node.cgroup, "containers");
    return list(parent).flatMap((taskId) =>
      processesIn(join(parent, taskId)).flatMap((pid) => {
        const first = firstOf(pid);
        return first ? [{ node: node.name, taskId, ...first }] : [];
      }),
    );
  });
};

/** Runs a program of the machine in the container's network, without the agent. */
export const inNetworkOf = (container: LiveContainer, ...command: string[]): string =>
  run("nsenter", [`--net=/proc/${container.pid}/ns/net`, ...command]);

/** The global addresses of the container's interfaces; none if it has just ended. */
export const addressesOf = (container: LiveContainer): string[] => {
  try {
    const links = JSON.parse(inNetworkOf(container, "ip", "-j", "addr", "show", "scope", "global"));
    // `ip` prints an empty object for an address of another scope.
    return links.flatMap((link: { ifname: string; addr_info: { local?: string }[] }) =>
      link.ifname.startsWith("eth") ? link.addr_info.flatMap(({ local }) => local ?? []) : [],
    );
  } catch (error) {
    if (liveContainer(container)) throw error;
    return [];
  }
};

const liveContainer = ({ pid, startedAt }: LiveContainer): boolean => firstOf(pid)?.startedAt === startedAt;
