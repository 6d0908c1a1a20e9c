// Sends ICMP echo requests (ping) from a namespace. The packets forbid fragments, so large ones test whether a path
// carries them.

import { closeFd, highFd, ownFd, setUpFd } from "#base/linux/descriptors.ts";
import { errnoName } from "#base/linux/errno.ts";
import { call, lastErrno, libc } from "#base/linux/glibc.ts";
import { watchFd } from "#base/linux/poll.ts";
import * as c from "#base/linux/sockets.ts";
import { internetChecksum } from "#net/codec/packet.ts";
import { withNetns } from "./netns.ts";
import { attachFilter, type Instruction } from "./socket-filter.ts";
import { sockaddr } from "./sockets.ts";

/** The numbers of linux/in.h, in6.h, icmp.h and icmpv6.h. A received IPv4 packet includes its IP header. */
export const FAMILIES = {
  4: { family: c.AF_INET, protocol: 1, level: 0, discover: 10, mtu: 14, request: 8, reply: 0, ipHeader: 20 },
  6: { family: c.AF_INET6, protocol: 58, level: 41, discover: 23, mtu: 24, request: 128, reply: 129, ipHeader: 40 },
} as const;
/** IP_PMTUDISC_DO: never send fragments. */
export const FORBID_FRAGMENTS = 2;
/** IP_PMTUDISC_PROBE: the same, but ignore the MTU that ICMP errors have reported. */
const IGNORE_PATH_MTU = 3;
export const ICMP_HEADER = 8;
/** Room for the headers of an answer. The rest is not needed. */
const RECEIVE_BYTES = 128;
/** The event loop continues after this many packets, so that a flood does not block the process. */
const MOST_AT_ONCE = 64;
/** More packets than fit into the receive buffer of a socket. */
const MOST_BUFFERED = 10_000;

/**
 * Accepts the answers to this socket. Without a filter, each raw socket gets copies of all answers, and those of hundreds
 * of sockets would fill its buffer.
 * @param headerLength loads the position of the ICMP header into X
 */
export const answersTo = (id: number, reply: number, headerLength: Instruction): Instruction[] => [
  headerLength,
  [0x50, 0, 0, 0], // type
  [0x15, 0, 3, reply],
  [0x48, 0, 0, 4], // id
  [0x15, 0, 1, id],
  [0x06, 0, 0, 0xffff_ffff],
  [0x06, 0, 0, 0],
];
export const AFTER_IPV4_HEADER: Instruction = [0xb1, 0, 0, 0];
export const AT_START: Instruction = [0x01, 0, 0, 0];

export type EchoSocket = {
  /** The largest packet for the path, as far as the kernel knows: the interface's MTU, or what a router has reported. */
  mtu(): number;
  /** Sends a request in an IP packet of this size. Returns the name of the errno if that fails. */
  send(sequence: number, bytes: number): string | undefined;
  close(): void;
};

/**
 * Opens a socket in the namespace at `netnsPath`. Throws TswarmError, for example when there is no route to `address`.
 * @param id distinguishes the answers from those of other sockets
 * @param onReply called with the sequence number of each answer
 * @param onError called with the errno that an ICMP error has caused
 * @param source the address to send from. Empty: the kernel chooses it
 * @param assumedMtu replaces what the kernel knows of the path
 */
export const openEchoSocket = (
  netnsPath: string | null,
  address: string,
  id: number,
  onReply: (sequence: number) => void,
  onError: (errno: string) => void,
  source = "",
  assumedMtu?: number,
): EchoSocket => {
  const is = FAMILIES[address.includes(":") ? 6 : 4];
  const what = `ping ${address}`;
  const target = sockaddr(address, 0);
  const fd = withNetns(netnsPath, () => highFd(call(what, c.socket(is.family, c.SOCK_RAW, is.protocol))));
  ownFd(fd);
  const buffer = new Uint8Array(RECEIVE_BYTES);
  setUpFd(fd, () => {
    call(what, c.setOption(fd, is.level, is.discover, assumedMtu ? IGNORE_PATH_MTU : FORBID_FRAGMENTS));
    attachFilter(fd, answersTo(id, is.reply, is.ipHeader === 20 ? AFTER_IPV4_HEADER : AT_START), what);
    if (source !== "") call(what, libc.bind(fd, sockaddr(source, 0), target.length));
    // A connected socket receives packets and errors of this address only.
    call(what, libc.connect(fd, target, target.length));
    // Until now it has received all ICMP packets of the namespace. They would be taken for answers.
    for (let i = 0; i < MOST_BUFFERED; i++) if (Number(libc.recv(fd, buffer, buffer.length, c.MSG_DONTWAIT)) < 0) break;
  });
  const view = new DataView(buffer.buffer);
  let isClosed = false;
  const receive = (): void => {
    for (let i = 0; i < MOST_AT_ONCE && !isClosed; i++) {
      const length = Number(libc.recv(fd, buffer, buffer.length, c.MSG_DONTWAIT));
      if (length < 0) {
        const errno = errnoName(lastErrno());
        if (errno !== "EAGAIN") onError(errno);
        return;
      }
      const start = is.ipHeader === 20 ? (buffer[0]! & 0x0f) * 4 : 0;
      if (length >= start + ICMP_HEADER) onReply(view.getUint16(start + 6));
    }
  };
  const stopWatching = watchFd(fd, "readable", receive);
  return {
    mtu: () => assumedMtu ?? c.getOption(fd, is.level, is.mtu) ?? 0,
    send(sequence, bytes) {
      const packet = new Uint8Array(Math.max(bytes - is.ipHeader, ICMP_HEADER));
      const header = new DataView(packet.buffer);
      header.setUint8(0, is.request);
      header.setUint16(4, id);
      header.setUint16(6, sequence);
      // The kernel adds the checksum to ICMPv6 packets itself.
      if (is.ipHeader === 20) header.setUint16(2, internetChecksum(packet));
      return Number(libc.send(fd, packet, packet.length, c.MSG_DONTWAIT)) < 0 ? errnoName(lastErrno()) : undefined;
    },
    close() {
      if (isClosed) return;
      isClosed = true;
      stopWatching();
      closeFd(fd);
    },
  };
};
