// Receives queries on an IPv4 UDP socket, and sends their answers. It makes the system calls itself: node:dgram allocates 64 KiB
// for each read, converts addresses to text and back, and can't stop reading while answers are still to be sent.
import { closeFd } from "#base/linux/descriptors.ts";
import { cFunction } from "#base/linux/glibc.ts";
import { watchFd } from "#base/linux/poll.ts";
import { cSendto } from "#base/linux/unix-sockets.ts";
import { DNS_ADDRESS, DNS_PORT } from "#net/model/dns.ts";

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

/** Offsets in an IPv4 packet with UDP. */
const AT = { source: 12, destination: 16, sourcePort: 20, port: 22, length: 24, data: 28 } as const;
/** Version 4 without options, a TTL of 64, and the protocol UDP. */
const IP_HEADER_START = [0x45, 0, 0, 0, 0, 0, 0, 0, 64, 17];

// The kernel fills in the length, id and checksum of the IP header. UDP needs no checksum on the loopback link.
const packet = Buffer.alloc(65_536);
packet.set(IP_HEADER_START);
packet.set(DNS_ADDRESS.split(".").map(Number), AT.source);
packet.writeUInt16BE(DNS_PORT, AT.sourcePort);

/** Sends a datagram from the address and port that containers ask. */
const sendRaw = (rawFd: number, answer: Buffer, client: UdpClient): void => {
  const length = answer.copy(packet, AT.data);
  packet.writeUInt32BE(client.readUInt32BE(4), AT.destination);
  packet.writeUInt16BE(portOf(client), AT.port);
  packet.writeUInt16BE(AT.data - AT.sourcePort + length, AT.length);
  cSendto(rawFd, packet, AT.data + length, 0, client, client.length);
};

/** The message is the first `length` bytes. Both buffers are only valid during the call. */
type OnMessage = (bytes: Buffer, length: number, client: UdpClient) => void;

export class UdpListener {
  readonly #fd: number;
  readonly #rawFd: number | undefined;
  /** Leaves further queries in the socket. */
  readonly stopReading: () => void;
  #isClosed = false;

  /** Owns both sockets, which must be non-blocking. With `rawFd`, answers are sent by that one. */
  constructor(fd: number, rawFd: number | undefined, onMessage: OnMessage) {
    this.#fd = fd;
    this.#rawFd = rawFd;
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
    if (this.#isClosed) return;
    if (this.#rawFd !== undefined) sendRaw(this.#rawFd, answer, client);
    else cSendto(this.#fd, answer, answer.length, 0, client, client.length);
  }

  close(): void {
    this.#isClosed = true;
    this.stopReading();
    closeFd(this.#fd);
    if (this.#rawFd !== undefined) closeFd(this.#rawFd);
  }
}
