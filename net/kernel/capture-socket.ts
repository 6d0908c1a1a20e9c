// A packet socket that records the packets of one interface with the kernel's timestamps (packet(7)). Its reader sets the pace.
// The kernel drops and counts what does not fit into the socket's buffer, so a capture never holds up the traffic.
import { close } from "node:fs";
import { TswarmError } from "#base/errors.ts";
import { highFd, setUpFd } from "#base/linux/descriptors.ts";
import { errnoName } from "#base/linux/errno.ts";
import { addressOf, call, cFunction, lastErrno, libc } from "#base/linux/glibc.ts";
import * as c from "#base/linux/sockets.ts";
import { withNetns } from "./netns.ts";
import { AF_PACKET, linkAddress } from "./packet-socket.ts";
import { attachFilter, type Instruction } from "./socket-filter.ts";

const getsockname = cFunction<[number, Uint8Array, Uint8Array]>("int getsockname(int fd, void *address, void *length)");

const SO = { TIMESTAMP: 29, RCVBUFFORCE: 33 } as const;
const SOL_PACKET = 263;
const PACKET = { STATISTICS: 6, AUXDATA: 8, IGNORE_OUTGOING: 23 } as const;
const PACKET_OUTGOING = 4;
const ARPHRD = { ETHER: 1, LOOPBACK: 772 } as const;
/** The types of links without a header: PPP, RAWIP, TUNNEL, TUNNEL6, SIT, and NONE, which TUN and WireGuard have. */
const RAW_IP_LINKS: readonly number[] = [512, 519, 768, 769, 776, 0xfffe];

/** One filter for each kind of link. It returns the number of bytes to keep. */
export type CaptureFilter = { readonly ethernet: readonly Instruction[]; readonly rawIp: readonly Instruction[] };

/** A filter that keeps so many bytes of each packet. */
export const keepBytes = (bytes: number): Instruction[] => [[0x06, 0, 0, bytes]];

type Packet = { atUs: number; length: number; isOutgoing: boolean; data: Buffer };

export type CaptureSocket = {
  readonly fd: number;
  readonly isRawIp: boolean;
  /** Undefined if no packet is waiting. */
  receive(): Packet | undefined;
  /** The number of packets that were dropped since the last call. */
  dropped(): number;
  /** Accepts no more packets. Those that wait can still be read. */
  seal(): void;
  close(): void;
};

const data = Buffer.alloc(256 << 10);
const sender = Buffer.alloc(20);
/** Two control messages with headers of 16 bytes: struct timeval, then struct tpacket_auxdata. */
const control = Buffer.alloc(72);
const iov = Buffer.alloc(16);
iov.writeBigUInt64LE(addressOf(data), 0);
iov.writeUInt32LE(data.length, 8);
/** struct msghdr */
const header = Buffer.alloc(56);
header.writeBigUInt64LE(addressOf(sender), 0);
header.writeUInt32LE(1, 24);
header.writeBigUInt64LE(addressOf(control), 32);

const receive = (fd: number): Packet | undefined => {
  header.writeUInt32LE(sender.length, 8);
  // This use also keeps `iov` from the garbage collector.
  header.writeBigUInt64LE(addressOf(iov), 16);
  header.writeUInt32LE(control.length, 40);
  const bytes = Number(libc.recvmsg(fd, header, c.MSG_DONTWAIT));
  // An interface that went down is reported once, before the packets that still wait.
  if (bytes < 0) return errnoName(lastErrno()) === "ENETDOWN" ? receive(fd) : undefined;
  return {
    atUs: control.readUIntLE(16, 6) * 1e6 + control.readUInt32LE(24),
    length: control.readUInt32LE(52),
    isOutgoing: sender[10] === PACKET_OUTGOING,
    data: Buffer.from(data.subarray(0, bytes)),
  };
};

/** Closing a packet socket blocks for milliseconds, so one thread of the pool does it. */
let closing: Promise<unknown> = Promise.resolve();

export const closePacketSocket = (fd: number): void => {
  closing = closing.then(() => new Promise((resolve) => close(fd, resolve)));
};

/** The packets that have passed the filter since the last call, and those of them for which the socket had no room. */
export const takePacketCounts = (fd: number): { readonly passed: number; readonly dropped: number } => {
  const counts = Buffer.alloc(8);
  libc.getsockopt(fd, SOL_PACKET, PACKET.STATISTICS, counts, Uint8Array.of(counts.length, 0, 0, 0));
  return { passed: counts.readUInt32LE(0), dropped: counts.readUInt32LE(4) };
};

/** Throws TswarmError, such as `unsupported` for a link that carries neither Ethernet nor plain IP. */
export const openCaptureSocket = (
  netnsPath: string,
  linkIndex: number,
  filter: CaptureFilter,
  bufferBytes: number,
): CaptureSocket => {
  const what = "open a packet socket";
  const fd = highFd(withNetns(netnsPath, () => call(what, c.socket(AF_PACKET, c.SOCK_RAW))));
  const bind = (address: Uint8Array): number => call(what, libc.bind(fd, address, address.length));
  let isRawIp = false;
  setUpFd(fd, () => {
    // With protocol 0, the socket receives nothing yet.
    bind(linkAddress(linkIndex, 0));
    call(what, getsockname(fd, sender, Uint8Array.of(sender.length, 0, 0, 0)));
    const type = sender.readUInt16LE(8);
    isRawIp = RAW_IP_LINKS.includes(type);
    if (!isRawIp && type !== ARPHRD.ETHER && type !== ARPHRD.LOOPBACK)
      throw new TswarmError("unsupported", `links of type ${type} can't be captured`);
    // Each packet passes the loopback interface in both directions.
    if (type === ARPHRD.LOOPBACK) call(what, c.setOption(fd, SOL_PACKET, PACKET.IGNORE_OUTGOING, 1));
    call(what, c.setOption(fd, c.SOL_SOCKET, SO.TIMESTAMP, 1));
    call(what, c.setOption(fd, SOL_PACKET, PACKET.AUXDATA, 1));
    // The kernel doubles the value.
    call(what, c.setOption(fd, c.SOL_SOCKET, SO.RCVBUFFORCE, bufferBytes / 2));
    attachFilter(fd, isRawIp ? filter.rawIp : filter.ethernet, "attach the filter");
    bind(linkAddress(linkIndex));
  });
  return {
    fd,
    isRawIp,
    receive: () => receive(fd),
    dropped: () => takePacketCounts(fd).dropped,
    seal: () => attachFilter(fd, keepBytes(0), "end a capture"),
    close: () => closePacketSocket(fd),
  };
};
