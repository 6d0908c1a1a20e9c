// Finds out from a container's sockets whether it listens yet, and whether clients are connected.
import { readFile } from "node:fs/promises";
import { familyOf, parseAddress } from "#net/model/cidr.ts";
import { inboundConnections, listeningPorts, socketsInUse, UNCONNECTED } from "#node-agent/tasks/steps/connections.ts";

/** Reads files in /proc/<pid>/net. A file is missing when the process has ended, or when the kernel has no IPv6. */
const tables = (pid: number, names: readonly string[]): Promise<string[]> =>
  Promise.all(names.map((name) => readFile(`/proc/${pid}/net/${name}`, "utf8").catch(() => "")));

export type ContainerSockets = {
  /** The number of client connections to the container of this process, or to these of its addresses. 0 when it has ended. */
  connections(pid: number, addresses?: readonly string[]): Promise<number>;
  /** Those of these ports, such as "80/tcp" and "53/udp", on which the container listens. */
  listening(pid: number, ports: readonly string[]): Promise<string[]>;
};

/**
 * With fewer TCP sockets, a container can't have clients, and reading the long tables can be skipped: the agent's DNS
 * server in the container's namespace already has one socket.
 */
const MIN_SOCKETS = 2;
const mayServe = async (pid: number): Promise<boolean> =>
  socketsInUse(await tables(pid, ["sockstat", "sockstat6"])) >= MIN_SOCKETS;

/** As the tables write it. A socket of IPv6 has an address of IPv4 in its mapped form. */
const formsOf = (address: string): string[] => {
  const isIpv4 = familyOf(address) === 4;
  const bytes = Buffer.from(
    parseAddress(address)
      .toString(16)
      .padStart(isIpv4 ? 8 : 32, "0"),
    "hex",
  );
  const words = bytes.swap32().toString("hex").toUpperCase();
  return isIpv4 ? [words, `0000000000000000FFFF0000${words}`] : [words];
};

export const containerSockets: ContainerSockets = {
  connections: async (pid, addresses) =>
    (await mayServe(pid)) ? inboundConnections(await tables(pid, ["tcp", "tcp6"]), addresses?.flatMap(formsOf)) : 0,
  async listening(pid, ports) {
    const isUdp = (port: string): boolean => port.endsWith("/udp");
    const tcp = listeningPorts((await mayServe(pid)) ? await tables(pid, ["tcp", "tcp6"]) : []);
    const udp = listeningPorts(ports.some(isUdp) ? await tables(pid, ["udp", "udp6"]) : [], UNCONNECTED);
    return ports.filter((port) => (isUdp(port) ? udp : tcp).has(Number.parseInt(port, 10)));
  },
};
