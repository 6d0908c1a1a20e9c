// The UDP sockets through which the host receives ESP packets. Unlike other objects in the kernel, they end with their last
// descriptor. So the agent keeps copies for the next thread or process.

import { closeFd, duplicateFd, highFd, ownFd } from "#base/linux/descriptors.ts";
import { openEspSocket } from "#net/kernel/esp-socket.ts";
import { type EspPort, espPortKey } from "#net/model/host-state.ts";

export type EspSocket = { readonly port: EspPort; readonly fd: number };

export type EspCopies = {
  /** The descriptors stay open until `release`. */
  list(): EspSocket[];
  /** Takes ownership of the descriptor. */
  keep(socket: EspSocket): void;
  release(port: EspPort): void;
};

const copyOf = (fd: number): number => highFd(duplicateFd(fd));

export class EspPorts {
  readonly #netnsPath: string | null;
  readonly #copies: EspCopies | undefined;
  readonly #sockets = new Map<string, EspSocket>();

  constructor(netnsPath: string | null, copies: EspCopies | undefined) {
    this.#netnsPath = netnsPath;
    this.#copies = copies;
    for (const { port, fd } of copies?.list() ?? [])
      this.#sockets.set(espPortKey(port), { port, fd: ownFd(copyOf(fd)) });
  }

  /** By `espPortKey`. */
  list(): Map<string, EspPort> {
    return new Map([...this.#sockets].map(([key, { port }]) => [key, port]));
  }

  open({ family, port: number }: EspPort): void {
    const port = { family, port: number };
    const fd = openEspSocket(this.#netnsPath, port);
    this.#sockets.set(espPortKey(port), { port, fd });
    this.#copies?.keep({ port, fd: copyOf(fd) });
  }

  close(port: EspPort): void {
    const key = espPortKey(port);
    closeFd(this.#sockets.get(key)!.fd);
    this.#sockets.delete(key);
    this.#copies?.release(port);
  }

  /** Leaves the copies open. */
  closeDescriptors(): void {
    for (const { fd } of this.#sockets.values()) closeFd(fd);
    this.#sockets.clear();
  }
}
