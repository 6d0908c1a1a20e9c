// The ports that are in use on one node, by tasks with host ports, by its proxy and by other programs. Ports with the same
// number don't conflict if the protocol or the address differs.

import { type Node, type PortConfig, PortProtocol, type PortRange, type Task } from "#proto/gen/types.ts";
import { PROXY_PORTS } from "#proto/model/route.ts";
import { hostPorts, portText } from "#specs/network/ports.ts";

/** Linux's default ip_local_port_range. Docker allocates published ports from it too. */
export const DYNAMIC: PortRange = { first: 32_768, last: 60_999 };

type UsedPort = Pick<PortConfig, "protocol" | "published" | "hostIp">;
/** Checks whether the routing mesh publishes this port on all nodes. */
export type InMesh = (protocol: PortProtocol, published: number) => boolean;

const keyOf = ({ protocol, published }: UsedPort): number => (protocol << 16) | published;

/** Finds conflicts like `portsConflict`, in constant time. A container can have a thousand ports. */
class PortSet {
  /** The host addresses by number and protocol. */
  readonly #addresses = new Map<number, Set<string>>();

  constructor(ports: Iterable<UsedPort> = []) {
    for (const port of ports) this.add(port);
  }

  add(port: UsedPort): void {
    if (port.published === 0) return;
    const key = keyOf(port);
    this.#addresses.set(key, (this.#addresses.get(key) ?? new Set<string>()).add(port.hostIp));
  }

  conflictsWith(port: UsedPort): boolean {
    const addresses = this.#addresses.get(keyOf(port));
    return addresses !== undefined && (port.hostIp === "" || addresses.has("") || addresses.has(port.hostIp));
  }
}

export class HostPorts {
  readonly #taken = new PortSet();
  readonly #inMesh: InMesh;

  /**
   * @param tasks all tasks of the node, including ended ones. Ports of running tasks must still be added with `add`.
   */
  constructor(node: Node, tasks: readonly Task[], inMesh: InMesh) {
    this.#inMesh = inMesh;
    if (node.proxy !== undefined)
      for (const published of PROXY_PORTS) this.#taken.add({ protocol: PortProtocol.TCP, published, hostIp: "" });
    // A listener of a container in host networking may still be reported after the container has ended. Listeners that
    // belong to our own tasks are therefore ignored here.
    const ours = new PortSet(tasks.flatMap((task) => task.ports));
    for (const { protocol, port, hostIp } of node.description?.hostPorts ?? []) {
      const listener = { protocol, published: port, hostIp };
      if (!ours.conflictsWith(listener)) this.#taken.add(listener);
    }
  }

  /** Adds the ports of a task that is on this node and has not ended. */
  add(task: Task): void {
    for (const port of task.ports) this.#taken.add(port);
  }

  /** Ports without a number are always free. */
  isFree(port: UsedPort): boolean {
    return !this.#taken.conflictsWith(port);
  }

  /**
   * The ports for a new task, or undefined if one of them is in use. Ports without a number get a free one. The search
   * for it begins at the offset `start`, so that a port that was just released is not reused immediately.
   */
  choose(ports: readonly PortConfig[], start: number): PortConfig[] | undefined {
    if (!ports.every((port) => this.isFree(port))) return undefined;
    const own = new PortSet(ports);
    /** How many numbers of each protocol and range were looked at. The search for the next port continues there. */
    const searched = new Map<string, number>();
    const withNumber = ({ range, ...port }: PortConfig): PortConfig | undefined => {
      const { protocol, hostIp } = port;
      const { first, last } = range ?? DYNAMIC;
      const count = last - first + 1;
      const key = `${protocol} ${first}-${last} ${range === undefined ? "" : hostIp}`;
      // As in Docker, the user's own range is used from its beginning.
      const offset = range === undefined ? start : 0;
      for (let i = searched.get(key) ?? 0; i < count; i++) {
        const published = first + ((offset + i) % count);
        const candidate = { protocol, published, hostIp };
        if (!this.isFree(candidate) || own.conflictsWith(candidate) || this.#inMesh(protocol, published)) continue;
        searched.set(key, i + 1);
        own.add(candidate);
        return { ...port, published, range: undefined };
      }
      return undefined;
    };
    const all: PortConfig[] = [];
    for (const port of ports) {
      const found = port.published === 0 ? withNumber(port) : port;
      if (found === undefined) return undefined;
      all.push(found);
    }
    return all;
  }
}

/** For example "port 8080/tcp", "ports 8080/tcp, 9090/tcp", or "all free ports" if none has a fixed number. */
export const portsText = (ports: readonly PortConfig[]): string => {
  const fixed = hostPorts(ports).filter((port) => port.published !== 0);
  if (fixed.length === 0) return "all free ports";
  return `port${fixed.length === 1 ? "" : "s"} ${fixed.map(portText).join(", ")}`;
};
