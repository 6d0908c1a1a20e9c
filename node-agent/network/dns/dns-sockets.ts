// Provides the sockets of the containers' DNS servers. They are inherited from the previous agent if possible, and the keeper has
// copies of all that are open.
import { closeFd } from "#base/linux/descriptors.ts";
import type { DnsServerOptions } from "#net/dns/server.ts";
import { avoidTimeWait, makeTransparent, rawSenderIn, tcpListenerIn, udpSocketIn } from "#net/kernel/sockets.ts";
import { DNS_ADDRESS, DNS_PORT } from "#net/model/dns.ts";
import { listenerName, type Sockets } from "#node-agent/network/dns/handover.ts";
import type { Keeper } from "#node-agent/network/dns/keeper.ts";

/** Holds about 5,000 queries while the agent is busy. */
const RECEIVE_BYTES = 4 * 1024 * 1024;
const WAITING_CONNECTIONS = 1024;

const namesOf = (taskId: string): string[] => [taskId, listenerName(taskId)];

export class DnsSockets {
  /** Inherited sockets that no server has yet. */
  readonly #unused: Sockets;
  readonly #used: Sockets = new Map();
  readonly #keeper: Keeper | undefined;
  readonly #port: number;

  /** @param port for new sockets. Inherited ones keep theirs */
  constructor(inherited: Sockets, keeper: Keeper | undefined, port: number) {
    this.#port = port;
    this.#unused = inherited;
    this.#keeper = keeper;
    for (const [name, fd] of inherited) void keeper?.keep(name, fd);
    this.#reportIfServing();
  }

  all(): Sockets {
    return new Map([...this.#unused, ...this.#used]);
  }

  hasUnused(taskId: string): boolean {
    return this.#unused.has(taskId);
  }

  /** The caller must close the sockets, after `release`. */
  open(taskId: string, netns: string, port: number = this.#port): Pick<DnsServerOptions, "udpFd" | "tcpFd" | "rawFd"> {
    using onError = new DisposableStack();
    const opened = (fd: number): number => onError.adopt(fd, closeFd);
    const udpFd = this.#unused.get(taskId) ?? opened(udpSocketIn(netns, DNS_ADDRESS, port, RECEIVE_BYTES));
    const tcpFd =
      this.#unused.get(listenerName(taskId)) ?? opened(tcpListenerIn(netns, DNS_ADDRESS, port, WAITING_CONNECTIONS));
    const raw = port === DNS_PORT ? {} : { rawFd: opened(rawSenderIn(netns)) };
    for (const fd of [udpFd, tcpFd]) makeTransparent(fd);
    // Accepted connections have port 53. Their remains would make a bind without SO_REUSEADDR fail for a minute.
    avoidTimeWait(tcpFd);
    onError.move();
    this.#use(taskId, udpFd);
    this.#use(listenerName(taskId), tcpFd);
    return { udpFd, tcpFd, ...raw };
  }

  /** Resolves when no other process has the sockets from `open`. */
  async release(taskId: string): Promise<void> {
    for (const name of namesOf(taskId)) this.#used.delete(name);
    await Promise.all(namesOf(taskId).map((name) => this.#keeper?.release(name)));
  }

  /** A socket keeps its namespace alive, with the interfaces in it. */
  closeUnused(taskId: string): Promise<void> {
    return this.#close(namesOf(taskId));
  }

  closeUnusedExcept(taskIds: Iterable<string>): Promise<void> {
    const kept = new Set([...taskIds].flatMap(namesOf));
    return this.#close([...this.#unused.keys()].filter((name) => !kept.has(name)));
  }

  async #close(names: readonly string[]): Promise<void> {
    const close = async (name: string): Promise<void> => {
      const fd = this.#unused.get(name);
      if (fd === undefined) return;
      this.#unused.delete(name);
      this.#reportIfServing();
      await this.#keeper?.release(name);
      closeFd(fd);
    };
    await Promise.all(names.map(close));
  }

  #use(name: string, fd: number): void {
    this.#used.set(name, fd);
    if (!this.#unused.delete(name)) void this.#keeper?.keep(name, fd);
    this.#reportIfServing();
  }

  #reportIfServing(): void {
    if (this.#unused.size === 0) this.#keeper?.beginServing();
  }
}
