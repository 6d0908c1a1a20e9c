// Accepts a limited number of TCP connections. Further ones wait in the kernel's queue. A server of node:net would accept and
// close them, which fails the lookups that have piled up during a restart of the agent.
import { Socket } from "node:net";
import { closeFd, highFd } from "#base/linux/descriptors.ts";
import { watchFd } from "#base/linux/poll.ts";
import { acceptConnection } from "#base/linux/unix-sockets.ts";

const MAX_CONNECTIONS = 64;
/** The pause after a connection could not be accepted, for example without a free descriptor. */
const RETRY_MS = 100;

export class TcpListener {
  readonly #fd: number;
  readonly #serve: (connection: Socket) => void;
  readonly #connections = new Set<Socket>();
  #unwatch: (() => void) | undefined;
  #isAccepting = true;

  /** Owns `fd`, which must be non-blocking and listen. */
  constructor(fd: number, serve: (connection: Socket) => void) {
    this.#fd = fd;
    this.#serve = serve;
    this.#resume();
  }

  get isIdle(): boolean {
    return this.#connections.size === 0;
  }

  /** Leaves further connections in the kernel's queue. */
  stopAccepting(): void {
    this.#isAccepting = false;
    this.#pause();
  }

  close(): void {
    this.stopAccepting();
    for (const connection of this.#connections) connection.destroy();
    closeFd(this.#fd);
  }

  #resume(): void {
    if (this.#isAccepting && this.#connections.size < MAX_CONNECTIONS)
      this.#unwatch ??= watchFd(this.#fd, "readable", () => this.#accept());
  }

  #pause(): void {
    this.#unwatch?.();
    this.#unwatch = undefined;
  }

  #accept(): void {
    let connection: Socket;
    try {
      connection = new Socket({ fd: highFd(acceptConnection(this.#fd)) });
    } catch {
      this.#pause();
      setTimeout(() => this.#resume(), RETRY_MS);
      return;
    }
    this.#connections.add(connection);
    if (this.#connections.size >= MAX_CONNECTIONS) this.#pause();
    connection.on("close", () => {
      this.#connections.delete(connection);
      this.#resume();
    });
    this.#serve(connection);
  }
}
