// Receives queries on an IPv4 UDP socket, and sends their answers. It makes the system calls itself: node:dgram allocates 64 KiB
// for each read, converts addresses to text and back, and can't stop reading while answers are still to be sent.
import { closeFd } from "#base/linux/descriptors.ts";
import { cFunction } from "#base/linux/glibc.ts";
import { watchFd } from "#base/linux/poll.ts";
import { cSendto } from "#base/linux/unix-sockets.ts";

const receiveFrom = cFunction("long recvfrom(int fd, void *data, ulong size, int flags, void *address, void *length)");

/** After this many datagrams, the other sockets of the process get their turn. */
const BATCH = 32;

// All sockets share these buffers.
const received = Buffer.allocUnsafeSlow(65_536);
const sender = Buffer.from(new ArrayBuffer(16));
const senderLength = Uint32Array.of(sender.length);

/** A struct sockaddr_in. */
export type UdpClient = Buffer;

export const portOf = (client: UdpClient): number => client.readUInt16BE(2);

/** The message is the first `length` bytes. Both buffers are only valid during the call. */
type OnMessage = (bytes: Buffer, length: number, client: UdpClient) => void;

export class UdpListener {
  readonly #fd: number;
  /** Leaves further queries in the socket. */
  readonly stopReading: () => void;
  #isClosed = false;

  /** Owns `fd`, which must be non-blocking. */
  constructor(fd: number, onMessage: OnMessage) {
    this.#fd = fd;
    this.stopReading = watchFd(fd, "readable", () => {
      for (let i = 0; i < BATCH; i++) {
        const length = receiveFrom(fd, received, received.length, 0, sender, senderLength);
        if (length < 0) return;
        // A raw socket in the container can send from port 0. No answer can be sent there.
        if (portOf(sender) !== 0) onMessage(received, length, sender);
      }
    });
  }

  /** An answer that can't be sent is lost, like any datagram. */
  send(answer: Buffer, client: UdpClient): void {
    if (!this.#isClosed) cSendto(this.#fd, answer, answer.length, 0, client, client.length);
  }

  close(): void {
    this.#isClosed = true;
    this.stopReading();
    closeFd(this.#fd);
  }
}
