// Finds out from a container's TCP sockets whether it listens yet, and whether clients are connected.
import { readFile } from "node:fs/promises";
import { inboundConnections, listeningPorts, socketsInUse } from "#node-agent/tasks/steps/connections.ts";

/** Reads files in /proc/<pid>/net. A file is missing when the process has ended, or when the kernel has no IPv6. */
const tables = (pid: number, names: readonly string[]): Promise<string[]> =>
  Promise.all(names.map((name) => readFile(`/proc/${pid}/net/${name}`, "utf8").catch(() => "")));

export type ContainerSockets = {
  /** The number of client connections to the container of this process. 0 when the process has ended. */
  connections(pid: number): Promise<number>;
  /** Whether the container listens on one of these ports. */
  listens(pid: number, ports: ReadonlySet<number>): Promise<boolean>;
};

/**
 * With fewer TCP sockets, a container can't have clients, and reading the long tables can be skipped: the agent's DNS
 * server in the container's namespace already has one socket.
 */
const MIN_SOCKETS = 2;
const mayServe = async (pid: number): Promise<boolean> =>
  socketsInUse(await tables(pid, ["sockstat", "sockstat6"])) >= MIN_SOCKETS;

export const containerSockets: ContainerSockets = {
  connections: async (pid) => ((await mayServe(pid)) ? inboundConnections(await tables(pid, ["tcp", "tcp6"])) : 0),
  async listens(pid, ports) {
    if (!(await mayServe(pid))) return false;
    const open = listeningPorts(await tables(pid, ["tcp", "tcp6"]));
    return [...ports].some((port) => open.has(port));
  },
};
