// Provides the sockets of the containers' DNS servers. They are inherited from the previous agent if possible, and the keeper has
// copies of all that are open.
import { closeFd } from "#base/linux/descriptors.ts";
import { tcpListenerIn, udpSocketIn } from "#net/kernel/sockets.ts";
import { listenerName, type Sockets } from "#node-agent/networking/handover.ts";
import type { Keeper } from "#node-agent/networking/keeper.ts";

export const DNS_ADDRESS = "127.0.0.11";
export const DNS_PORT = 53;
/** Holds about 5,000 queries while the agent is busy. */
const RECEIVE_BYTES = 4 * 1024 * 1024;
const WAITING_CONNECTIONS = 1024;

const namesOf = (taskId: string): string[] => [taskId, listenerName(taskId)];

export class DnsSockets {
  /** Inherited sockets that no server has yet. */
  readonly #unused: Sockets;
  readonly #used: Sockets = new Map();
  readonly #keeper: Keeper | undefined;

  constructor(inherited: Sockets, keeper: Keeper | undefined) {
    this.#unused = inherited;
    this.#keeper = keeper;
    for (const [name, fd] of inherited) void keeper?.keep(name, fd);
  }

  all(): Sockets {
    return new Map([...this.#unused, ...this.#used]);
  }

  hasUnused(taskId: string): boolean {
    return this.#unused.has(taskId);
  }

  /** The caller must close the sockets, after `release`. */
  open(taskId: string, netns: string): { readonly udpFd: number; readonly tcpFd: number } {
    const inheritedUdp = this.#unused.get(taskId);
    const udpFd = inheritedUdp ?? udpSocketIn(netns, DNS_ADDRESS, DNS_PORT, RECEIVE_BYTES);
    let tcpFd = this.#unused.get(listenerName(taskId));
    try {
      tcpFd ??= tcpListenerIn(netns, DNS_ADDRESS, DNS_PORT, WAITING_CONNECTIONS);
    } catch (error) {
      if (inheritedUdp === undefined) closeFd(udpFd);
      throw error;
    }
    this.#use(taskId, udpFd);
    this.#use(listenerName(taskId), tcpFd);
    return { udpFd, tcpFd };
  }

  /** Resolves when no other process has the sockets from `open`. */
  async release(taskId: string): Promise<void> {
    for (const name of namesOf(taskId)) this.#used.delete(name);
    await Promise.all(namesOf(taskId).map((name) => this.#keeper?.release(name)));
  }

  /** Closes those of a task, or all. A socket keeps its namespace alive, with the interfaces in it. */
  async closeUnused(taskId?: string): Promise<void> {
    const close = async (name: string): Promise<void> => {
      const fd = this.#unused.get(name);
      if (fd === undefined) return;
      this.#unused.delete(name);
      await this.#keeper?.release(name);
      closeFd(fd);
    };
    await Promise.all((taskId === undefined ? [...this.#unused.keys()] : namesOf(taskId)).map(close));
  }

  #use(name: string, fd: number): void {
    this.#used.set(name, fd);
    if (!this.#unused.delete(name)) void this.#keeper?.keep(name, fd);
  }
}
